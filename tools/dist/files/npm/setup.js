"use strict";

const { startServer } = require("./index.js");

/**
 * `globalSetup` of Jest and Vitest: every AWS SDK in the tests uses a new server for Kinesis, DynamoDB, CloudWatch and STS.
 * A service that already has another endpoint than Kinesis keeps it, such as a local DynamoDB.
 */
module.exports = async function setup() {
  const server = await startServer();
  const kinesis = process.env.AWS_ENDPOINT_URL_KINESIS;
  for (const [name, value] of Object.entries(server.environment)) {
    const isElsewhere = name.startsWith("AWS_ENDPOINT_URL_") && process.env[name] && process.env[name] !== kinesis;
    if (!isElsewhere) process.env[name] = value;
  }
  // Vitest calls this after the tests. With Jest, the server ends with the process.
  return server.stop;
};
