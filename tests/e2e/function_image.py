"""A function for AWS Lambda as an image: Debian's Python, AWS's runtime client and a handler, laid out as in AWS's own images."""

from __future__ import annotations

import sys
import sysconfig
from importlib.metadata import distribution
from pathlib import Path

from image import debian
from image.oci import File, Image, Layer, write

NAME = "localhost/function:1"
#: What the runtime client consists of.
PACKAGES = ("awslambdaric", "simplejson", "snapshot-restore-py")

HANDLER = b"""
import base64, hashlib, hmac, http.client, json, os, socket, time

def handler(event, context):
    for record in event["Records"]:
        data = base64.b64decode(record["kinesis"]["data"]).decode()
        if data == "hang" and not os.path.exists("/tmp/hung"):
            open("/tmp/hung", "w").close()
            time.sleep(600)
        print("processed", data, flush=True)

def crashing(event, context):
    batch = [record["kinesis"]["data"] for record in event["Records"]]
    if b"crash" in map(base64.b64decode, batch):
        os._exit(1)
    records = [{"PartitionKey": "k", "Data": data} for data in batch]
    # An exception would use up an attempt of these records.
    while not put_records({"StreamName": os.environ["OUTPUT_STREAM"], "Records": records}):
        time.sleep(0.2)

# An SDK would add seconds to each start of the function.
def put_records(request):
    body, host, now = json.dumps(request), os.environ["KINESIS_HOST"], time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    headers = {"host": host, "x-amz-date": now, "x-amz-target": "Kinesis_20131202.PutRecords"}
    names, scope = ";".join(headers), f"{now[:8]}/{os.environ['AWS_REGION']}/kinesis/aws4_request"
    digest = lambda text: hashlib.sha256(text.encode()).hexdigest()
    canonical = "\\n".join(["POST", "/", "", *map(":".join, headers.items()), "", names, digest(body)])
    signature = ("AWS4" + os.environ["AWS_SECRET_ACCESS_KEY"]).encode()
    for part in (*scope.split("/"), "\\n".join(["AWS4-HMAC-SHA256", now, scope, digest(canonical)])):
        signature = hmac.digest(signature, part.encode(), "sha256")
    credential = f"Credential={os.environ['AWS_ACCESS_KEY_ID']}/{scope}"
    headers["authorization"] = f"AWS4-HMAC-SHA256 {credential}, SignedHeaders={names}, Signature={signature.hex()}"
    connection = http.client.HTTPConnection(host, timeout=10)
    try:
        connection.request("POST", "/", body, {**headers, "content-type": "application/x-amz-json-1.1"})
        answer = json.load(connection.getresponse())
    except (OSError, http.client.HTTPException) as error:
        answer = {"error": repr(error)}
    finally:
        connection.close()
    print("put", answer, flush=True)
    return answer.get("FailedRecordCount") == 0

def slow(event, context):
    start = time.time()
    time.sleep(1)
    call = {"pod": socket.gethostname(), "start": start, "end": time.time(), "region": os.environ["AWS_DEFAULT_REGION"]}
    print("call", json.dumps(call), flush=True)
"""


def files_of(packages: tuple[str, ...]) -> list[File]:
    paths = [path for package in packages for path in distribution(package).files or []]
    wanted = [path for path in paths if not {"..", "__pycache__", "tests"} & set(path.parts)]
    return [File(f"/var/runtime/{path}", Path(path.locate())) for path in wanted]


def build(target: Path, name: str = NAME, task: dict[str, bytes] | None = None, packages: tuple[str, ...] = ()) -> None:
    """`task` has the files of the function, and `packages` are the pure Python packages that it imports."""
    python = Path(sys.executable).resolve()
    library = Path(sysconfig.get_paths()["stdlib"])
    extensions = [path for path in (library / "lib-dynload").glob("*.so") if "tkinter" not in path.name]
    extensions += [Path(path.locate()) for path in distribution("awslambdaric").files or [] if path.suffix == ".so"]
    skipped = {"test", "idlelib", "tkinter", "__pycache__", "dist-packages"}
    files = {file.path: file for file in debian.libraries(python, *extensions)}
    files |= {file.path: file for file in debian.tree(library) if not skipped & set(Path(file.path).parts)}
    runtime = [*files.values(), *files_of(PACKAGES), File("/usr/bin/python3", python, mode=0o755), File("/tmp", mode=0o1777)]
    own = [File(f"/var/task/{file}", content) for file, content in (task or {"app.py": HANDLER}).items()]
    image = Image(
        name=name,
        # A node unpacks the first layer once for all functions.
        layers=[Layer(runtime), Layer([*files_of(packages), *own])],
        entrypoint=["/usr/bin/python3", "-m", "awslambdaric"],
        user="0:0",
        environment=["PYTHONPATH=/var/runtime:/var/task", "LAMBDA_TASK_ROOT=/var/task", f"PYTHONHOME={library.parent.parent}"],
    )
    write(target, image)
