"use strict";

const { spawn } = require("node:child_process");
const fs = require("node:fs");
const os = require("node:os");
const path = require("node:path");
const { setTimeout: sleep } = require("node:timers/promises");

const REGION = "us-east-1";
const ACCESS_KEY = "anabranch";
/** The AWS services that the server answers, as the variables `AWS_ENDPOINT_URL_…` name them. */
const SERVICES = ["KINESIS", "DYNAMODB", "CLOUDWATCH", "STS"];

/** The path of the program `anabranch`, which is in the package for this platform. */
function program() {
  const platform = `@anabranch/${process.platform}-${process.arch}`;
  try {
    return require.resolve(`${platform}/anabranch`);
  } catch {
    throw new Error(`anabranch: ${platform} is not installed. There are packages for Linux on x64 and arm64; npm must install optional dependencies`);
  }
}

/** Remove the directory of a server, which may write to it for another moment after it was killed. */
function remove(directory) {
  for (let attempt = 1; ; attempt++) {
    try {
      return fs.rmSync(directory, { recursive: true, force: true });
    } catch (error) {
      if (attempt === 100) throw error;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10);
    }
  }
}

/** The value of `NAME VALUE` or `NAME=VALUE` in the flags. */
function flagValue(flags, name) {
  const words = flags.map(String);
  if (words.includes(name)) return words[words.indexOf(name) + 1];
  return words.find((word) => word.startsWith(`${name}=`))?.slice(name.length + 1);
}

/** Start a server on a free port, with its data in a temporary directory, and wait until it is ready. */
async function startServer({ flags = [], startTimeout = 30_000, accessKeyId = ACCESS_KEY, secretAccessKey = ACCESS_KEY } = {}) {
  const region = flagValue(flags, "--region") ?? REGION;
  const hasCredentials = flagValue(flags, "--credentials") || process.env.ANABRANCH_CREDENTIALS;
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), "anabranch-"));
  const log = path.join(directory, "server.log");
  const output = fs.openSync(log, "w");
  const child = spawn(program(), ["standalone", ...flags], {
    stdio: ["ignore", output, output],
    // Flags take precedence over environment variables.
    env: {
      ...process.env,
      ANABRANCH_LISTEN: "127.0.0.1:0",
      ANABRANCH_ADMIN_LISTEN: "off",
      ANABRANCH_DATA_DIR: path.join(directory, "data"),
      ANABRANCH_ALLOW_ANONYMOUS: hasCredentials ? "false" : "true",
      ANABRANCH_NO_LIMITS: "true",
      ANABRANCH_ALLOW_FAULTS: "true",
      ANABRANCH_REGION: REGION,
      ANABRANCH_LOG: "info",
      ANABRANCH_LOG_FORMAT: "json",
    },
  });
  fs.closeSync(output);
  const exited = new Promise((resolve) => child.once("close", resolve));
  // The server does not keep this process alive, and ends with it.
  child.unref();
  const discard = () => {
    child.kill("SIGKILL");
    remove(directory);
  };
  process.once("exit", discard);
  const stop = async () => {
    process.removeListener("exit", discard);
    child.ref();
    child.kill("SIGKILL");
    await exited;
    remove(directory);
  };

  const deadline = Date.now() + startTimeout;
  while (true) {
    // It may exit between the two, so ask first.
    const running = child.exitCode === null && child.signalCode === null;
    const text = fs.readFileSync(log, "utf8");
    // The last line may be incomplete.
    const ready = text.split("\n").slice(0, -1).find((line) => line.includes('"message":"ready"'));
    if (ready) {
      const endpoint = `http://${JSON.parse(ready).fields.listen}`;
      return {
        endpoint,
        clientOptions: { endpoint, region, credentials: { accessKeyId, secretAccessKey } },
        environment: {
          ...Object.fromEntries(SERVICES.map((service) => [`AWS_ENDPOINT_URL_${service}`, endpoint])),
          AWS_REGION: region,
          AWS_ACCESS_KEY_ID: accessKeyId,
          AWS_SECRET_ACCESS_KEY: secretAccessKey,
        },
        stop,
      };
    }
    if (!running || Date.now() > deadline) {
      await stop();
      throw new Error(`anabranch did not start:\n${text}`);
    }
    await sleep(10);
  }
}

module.exports = { program, startServer };
