# Copies this image to the host, at one moment not at all and at the next one whole.
set -eu
place=/host/root/$1
exec 9>/host/unpack.lock
flock 9
[ -d "$place" ] && exit 0
rm -rf "$place.new"
mkdir -p "$place.new"
cp -ax /. "$place.new"
mv "$place.new" "$place"
