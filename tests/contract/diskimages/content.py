from bob.diskimages.reader import reading


def content(disk) -> bytes:
    """What an upload would store."""
    whole = bytearray(disk.size)
    with reading(disk) as reader:
        for offset, data in reader.data():
            whole[offset : offset + len(data)] = data
    return bytes(whole)
