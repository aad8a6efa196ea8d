#!/usr/bin/env node
"use strict";

const { spawn } = require("node:child_process");
const path = require("node:path");
const { program } = require("./index.js");

// The program is called `kubectl-anabranch` too.
const child = spawn(program(), process.argv.slice(2), { stdio: "inherit", argv0: path.basename(process.argv[1], ".js") });
// A terminal sends SIGINT to the program too.
process.on("SIGINT", () => {});
for (const signal of ["SIGTERM", "SIGHUP"]) {
  process.on(signal, () => child.kill(signal));
}
child.on("close", (code, signal) => {
  if (signal) {
    process.removeAllListeners(signal);
    process.kill(process.pid, signal);
  } else {
    process.exitCode = code;
  }
});
