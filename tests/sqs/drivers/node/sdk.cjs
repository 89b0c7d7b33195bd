// The driver of the AWS SDK for JavaScript. tests/sqs/test_sdks.py describes its input and output.
const { createInterface } = require("node:readline");
const sqs = require("@aws-sdk/client-sqs");

const client = new sqs.SQSClient();
const decode = (name, value) => (name === "BinaryValue" ? Buffer.from(value, "base64") : value);

function encode(name, value) {
  return name === "BinaryValue" ? Buffer.from(this[name]).toString("base64") : value;
}

function describe(error) {
  if (!(error instanceof sqs.SQSServiceException)) throw error;
  return { error: error.constructor.name, code: error.Code ?? error.name, attempts: error.$metadata.attempts };
}

async function main() {
  for await (const line of createInterface({ input: process.stdin })) {
    const { action, input } = JSON.parse(line, decode);
    const response = await client.send(new sqs[`${action}Command`](input)).then((output) => ({ output }), describe);
    console.log(JSON.stringify(response, encode));
  }
}

main();
