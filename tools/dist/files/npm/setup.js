"use strict";

const { startServer } = require("./index.js");

/** `globalSetup` of Jest and Vitest: every AWS SDK in the tests uses a new server for Kinesis. */
module.exports = async function setup() {
  const server = await startServer();
  Object.assign(process.env, server.environment);
  // Vitest calls this after the tests. With Jest, the server ends with the process.
  return server.stop;
};
