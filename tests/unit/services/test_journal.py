from bob.services.journal import to_journal


def journaled(driver, **config):
    task = {"Name": "api", "Driver": driver, "Config": config, "LogConfig": {"MaxFiles": 3}}
    return to_journal({"ID": "web", "TaskGroups": [{"Tasks": [task]}]})["TaskGroups"][0]["Tasks"][0]


def test_a_container_logs_through_docker():
    task = journaled("docker", image="web:1")
    logging = [{"type": "journald", "config": [{"tag": "web.api"}]}]
    assert task["Config"] == {"image": "web:1", "logging": logging}
    assert task["LogConfig"] == {"MaxFiles": 3, "Disabled": True}


def test_a_process_keeps_its_arguments_as_they_are():
    config = journaled("raw_exec", command="/bin/sh", args=["-c", "echo $1 --x"])["Config"]
    assert config["command"] == "systemd-cat"
    assert config["args"][-4:] == ["--", "/bin/sh", "-c", "echo $1 --x"]


def test_other_drivers_keep_nomads_log_collection():
    assert journaled("qemu", image_path="disk")["LogConfig"] == {"MaxFiles": 3}
