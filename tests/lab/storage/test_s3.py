"""S3 and Swift with stock clients."""

import io
import random
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import requests
from botocore.exceptions import ClientError

from tests.lab.company import eventually
from tests.lab.everyday import forget_failures, run
from tests.lab.storage.site import MARKS, await_finding, await_no_finding, client, founded, s3

pytestmark = MARKS
DATA = random.Random(1).randbytes(20 * 2**20)
CLIENTS = """
aws() { command aws --endpoint-url "$AWS_ENDPOINT_URL" "$@"; }
rclone() {
  env -u AWS_CA_BUNDLE rclone --ca-cert "$AWS_CA_BUNDLE" --s3-endpoint "$AWS_ENDPOINT_URL" \
    --s3-provider Ceph --s3-env-auth "$@"
}
restic() {
  export RESTIC_PASSWORD=x
  command restic -q --cacert "$AWS_CA_BUNDLE" -r "s3:$AWS_ENDPOINT_URL/photos/r" "$@"
}
"""
ROUND_TRIPS = (
    """aws s3 cp --only-show-errors data 's3://photos/a b+ü'
    curl -fsS --cacert "$AWS_CA_BUNDLE" "$(aws s3 presign 's3://photos/a b+ü')" | cmp - data""",
    """rclone copyto --ignore-times --s3-upload-cutoff 5M data :s3:photos/rclone
    rclone cat :s3:photos/rclone | cmp - data""",
    "restic backup data; restic check --read-data; restic dump latest data | cmp - data",
)
# The one error that docs/s3.md allows: a gateway that dies while completing an upload locks it.
UPLOADING = """until [ -e stop ]; do
  {0} 2>said$$ || {{ cat said$$ >&2; grep -q 'InternalError.*CompleteMultipartUpload' said$$; }}
  touch began
done; {0}"""


@pytest.fixture(scope="module")
def keys(studio):
    found = studio.asked("bucket", "add", "photos")["environment"]
    (studio.directory / "data").write_bytes(DATA)
    client(found, studio.directory, f"{CLIENTS} restic init")
    return found


def http(keys, method, url, **more):
    with requests.Session() as session:
        session.trust_env = False
        return session.request(method, url, verify=keys["AWS_CA_BUNDLE"], timeout=60, **more)


def refusal(call, **arguments):
    try:
        call(**arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return ""


@pytest.mark.parametrize("script", ROUND_TRIPS, ids=["awscli", "rclone", "restic"])
def test_a_client_gets_back_what_it_stored(studio, keys, script):
    assert client(keys, studio.directory, f"{CLIENTS}{script}; echo same").endswith("same")


def test_boto3_and_swift_see_the_same_objects(studio, keys):
    (api := s3(keys)).upload_fileobj(io.BytesIO(DATA), "photos", "large")
    assert api.head_object(Bucket="photos", Key="large")["ETag"].endswith('-3"')
    url = api.generate_presigned_url("put_object", {"Bucket": "photos", "Key": "note"})
    http(keys, "PUT", url, data=b"hello").raise_for_status()
    swift = studio.openstack(studio.login).object_store
    assert [swift.download_object(each, "photos") for each in ("note", "large")] == [b"hello", DATA]
    api.delete_objects(Bucket="photos", Delete={"Objects": [{"Key": "large"}]})
    assert refusal(api.head_object, Bucket="photos", Key="large") == "404"


def test_no_presigned_url_is_logged(cloud, keys):
    url = s3(keys).generate_presigned_url("put_object", {"Bucket": "photos", "Key": "unlogged"})
    http(keys, "PUT", url, data=b"x").raise_for_status()
    for each in cloud.instances("radosgw"):
        logged = cloud.lab.on(each.node, "journalctl --sync; journalctl -t radosgw.radosgw -o cat")
        assert logged.strip()
        assert "unlogged?" not in logged


def test_boto3s_default_checksums_never_damage_an_object(keys):
    api, place = s3(keys, request_checksum_calculation=None), {"Bucket": "photos", "Key": "summed"}
    print("default checksums:", refused := refusal(api.put_object, Body=b"hello", **place))
    assert refused or api.get_object(**place)["Body"].read() == b"hello"


def test_others_reach_nothing(cloud, studio, other, keys):
    s3(keys).put_object(Bucket="photos", Key="page", Body=b"<script>", ACL="public-read")
    theirs = s3(other.asked("bucket", "add", "photos")["environment"])
    assert "Contents" not in theirs.list_objects_v2(Bucket="photos")
    bucket = f"{keys['AWS_ENDPOINT_URL']}/{studio.id}:photos"
    assert http(keys, "GET", bucket).status_code == 403
    page = http(keys, "GET", f"{bucket}/page")
    assert (page.text, page.headers["Content-Security-Policy"]) == ("<script>", "sandbox")
    assert (
        http(keys, "GET", f"https://{cloud.shared}/radosgw/{studio.id}:photos/page").status_code
        == 404
    )
    token = {"X-Auth-Token": other.openstack(other.login).auth_token}
    swift = f"{keys['AWS_ENDPOINT_URL']}/swift/v1/AUTH_{studio.id}/photos"
    assert http(keys, "GET", swift, headers=token).status_code == 403
    reader = studio.add_user("s3-operator", "--role=vm-operator")
    assert "role" in studio.bob("bucket", "add", "more", login=reader, code=2)


def test_bad_input_changes_nothing(cloud, studio, keys, tmp_path, monkeypatch):
    assert "not a valid bucket name" in studio.bob("bucket", "add", "A_b", code=2)
    assert "not empty" in studio.bob("bucket", "rm", "photos", "--yes", code=2)
    assert "buckets (1)" in run(cloud, "project", "rm", studio.name, "--yes").stderr
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        monkeypatch.setenv(name, keys[name])
    own = f"s3://{cloud.shared}:7780/photos", f"--key-file={tmp_path}/key"
    assert "own S3" in " ".join(run(cloud, "backups", "target", "add", "own", *own).stderr.split())
    assert [each["name"] for each in studio.asked("bucket", "ls")["buckets"]] == ["photos"]


def test_a_full_quota_is_one_finding_and_removal_leaves_nothing(cloud, tmp_path):
    with founded(cloud, "hoarder", tmp_path) as made:
        api = s3(made.asked("bucket", "add", "pile")["environment"])
        api.put_object(Bucket="pile", Key="kept", Body=b"kept")
        cloud.bob("storage", "quota", "s3", "0", "--project=hoarder")
        assert len(await_finding(cloud, "S3 of 'hoarder'")) == 1
        more = {"Bucket": "pile", "Key": "more", "Body": b"x"}
        assert refusal(api.put_object, **more) == "QuotaExceeded"
        assert api.get_object(Bucket="pile", Key="kept")["Body"].read() == b"kept"
        assert "have buckets" in run(cloud, "undeploy", "s3", "--yes").stderr
        cloud.bob("storage", "quota", "s3", "none", "--project=hoarder")
        await_no_finding(cloud, "hoarder")
        assert not refusal(api.put_object, **more)
    assert made.id not in cloud.lab.on("n1", "radosgw-admin bucket list; radosgw-admin user list")


def test_a_bucket_is_on_its_projects_bill(cloud, studio, keys):
    s3(keys).put_object(Bucket="photos", Key="billed", Body=DATA)

    def kinds():
        return [each["kind"] for each in cloud.asked("usage", "--project", studio.id)["kinds"]]

    eventually(lambda: "bucket" in kinds(), "the bucket's line")


def test_uploads_and_urls_outlast_a_power_loss(cloud, studio, keys):
    api, place = s3(keys, retries={"max_attempts": 15}), {"Bucket": "photos", "Key": "across"}
    url = api.generate_presigned_url("get_object", place)
    place["UploadId"] = api.create_multipart_upload(**place)["UploadId"]
    parts = [api.upload_part(**place, PartNumber=1, Body=DATA)]
    gateways = {each.node for each in cloud.instances("radosgw")}
    spare = gateways - {each.node for each in cloud.instances("keystone")}  # it has one instance
    forget_failures(cloud, victim := min(spare & cloud.holders() or spare))
    with ThreadPoolExecutor() as pool:
        uploads = (each.split("\n")[0].split(";")[0] for each in ROUND_TRIPS)
        loops = [
            pool.submit(client, keys, studio.directory, CLIENTS + UPLOADING.format(e))
            for e in uploads
        ]
        eventually((studio.directory / "began").exists, "the first upload")
        with cloud.without(victim):
            (studio.directory / "stop").touch()
            began = time.monotonic()
            parts.append(api.upload_part(**place, PartNumber=2, Body=b"end"))
            print(f"the next part took {time.monotonic() - began:.0f} s")
            listed = [{"PartNumber": n, "ETag": each["ETag"]} for n, each in enumerate(parts, 1)]
            api.complete_multipart_upload(**place, MultipartUpload={"Parts": listed})
            assert http(keys, "GET", url).content == DATA + b"end"
            for running, script in zip(loops, ROUND_TRIPS, strict=True):
                running.result()
                client(keys, studio.directory, CLIENTS + script)
