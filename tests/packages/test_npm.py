"""The packages for npm in a new project, with Jest, Vitest and neither. The test is the example of their page."""

from __future__ import annotations

import os
import re
import subprocess
from pathlib import Path

import pytest

from dist.release import FILES
from harness import credentials
from packages.conftest import TESTS, knows_kubectl, runs_bench

(EXAMPLE,) = re.findall(r"```js\n(import [^`]*?test\(.*?)```", (FILES / "npm/README.md").read_text(), re.DOTALL)

SERVER = """
import { startServer } from "anabranch";
const server = await startServer({ flags: ["--account-id", "123456789012"] });
console.log(server.endpoint);
await server.stop();
"""

ENDPOINTS = """
test("every service goes to the server, unless it has another one", () => {
  expect(process.env.AWS_ENDPOINT_URL_KINESIS).toMatch("http://127.0.0.1:");
  expect(process.env.AWS_ENDPOINT_URL_DYNAMODB).toBe(process.env.AWS_ENDPOINT_URL_KINESIS);
  expect(process.env.AWS_ENDPOINT_URL_CLOUDWATCH).toBe(process.env.AWS_ENDPOINT_URL_KINESIS);
  expect(process.env.AWS_ENDPOINT_URL_STS).toBe(process.env.OWN_STS ?? process.env.AWS_ENDPOINT_URL_KINESIS);
});
"""

WITH_CREDENTIALS = """
import { Kinesis } from "@aws-sdk/client-kinesis";
import { startServer } from "anabranch";
const [file, accessKeyId, secretAccessKey] = process.argv.slice(2);
const server = await startServer({ flags: ["--credentials", file, "--region=eu-west-1"], accessKeyId, secretAccessKey });
console.log((await new Kinesis(server.clientOptions).listStreams({})).StreamNames);
const other = new Kinesis({ ...server.clientOptions, credentials: { accessKeyId: "other", secretAccessKey } });
console.log(await other.listStreams({}).catch((error) => error.name));
await server.stop();
"""

# What starts it does not stop it.
UNSTOPPED = """
import { startServer } from "anabranch";
console.log((await startServer()).endpoint);
"""


@pytest.fixture(scope="module")
def project(package, tmp_path_factory) -> Path:
    """A project with the packages. Node.js finds the test runners in the folder above."""
    above = tmp_path_factory.mktemp("npm")
    modules = subprocess.run([TESTS / "packages/node/install.sh"], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()
    (above / "node_modules").symlink_to(modules)
    project = above / "project"
    project.mkdir()
    (project / "package.json").write_text('{"private": true}')
    tarballs = [package("anabranch-npm-linux-*.tgz"), package("anabranch-npm-[0-9]*.tgz")]
    run(project, "npm", "install", "--offline", "--no-audit", "--no-fund", *tarballs)
    return project


def variables(project: Path) -> dict[str, str]:
    """With the commands of the project, of the test runners, and of Node.js."""
    node = subprocess.run([TESTS / "../tools/setup/node.sh"], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()
    path = [f"{project}/node_modules/.bin", f"{project.parent}/node_modules/.bin", node, os.environ["PATH"]]
    return {**os.environ, "PATH": ":".join(path)}


def run(project: Path, *command: str | Path) -> str:
    done = subprocess.run(
        command, cwd=project, env=variables(project), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    )
    assert done.returncode == 0, done.stdout
    return done.stdout


def test_commands_start_the_program(project):
    assert run(project, "npx", "anabranch", "--version").startswith("anabranch ")
    assert knows_kubectl(project / "node_modules/.bin/kubectl-anabranch", variables(project))
    assert runs_bench(project / "node_modules/.bin/anabranch", variables(project))


def test_vitest(project):
    (project / "vitest.config.mjs").write_text('export default { test: { globals: true, globalSetup: "anabranch/setup" } };')
    (project / "it.test.mjs").write_text(EXAMPLE)
    assert "1 passed" in run(project, "vitest", "run", "it.test.mjs")


def test_jest(project):
    (project / "jest.config.js").write_text('module.exports = { globalSetup: "anabranch/setup" };')
    # Without Babel, Jest does not understand `import`.
    (project / "it.test.js").write_text(re.sub(r"import (.*) from (.*);", r"const \1 = require(\2);", EXAMPLE))
    assert "1 passed" in run(project, "jest", "it.test.js")


@pytest.mark.parametrize("own", [(), ("OWN_STS=http://127.0.0.1:8000", "AWS_ENDPOINT_URL_STS=http://127.0.0.1:8000")])
def test_setup_sets_every_endpoint(project, own):
    (project / "jest.config.js").write_text('module.exports = { globalSetup: "anabranch/setup" };')
    (project / "endpoints.test.js").write_text(ENDPOINTS)
    assert "1 passed" in run(project, "env", *own, "jest", "endpoints.test.js")


def test_server_with_credentials(project):
    (project / "credentials.mjs").write_text(WITH_CREDENTIALS)
    arguments = [credentials.write(project / "keys.yaml"), credentials.OWNER.access_key, credentials.OWNER.secret_key]
    assert run(project, "node", "--no-warnings", "credentials.mjs", *arguments) == "[]\nUnrecognizedClientException\n"


def test_server_without_a_test_runner(project):
    (project / "server.mjs").write_text(SERVER)
    assert run(project, "node", "server.mjs").startswith("http://127.0.0.1:")


def test_server_ends_with_the_process(project):
    (project / "unstopped.mjs").write_text(UNSTOPPED)
    assert run(project, "node", "unstopped.mjs").startswith("http://127.0.0.1:")
