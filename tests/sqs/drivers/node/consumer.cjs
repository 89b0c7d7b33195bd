// A worker of sqs-consumer, or with jobs as arguments their sender. tests/sqs/frameworks.py describes the jobs.
const { appendFileSync, readFileSync } = require("node:fs");
const { setTimeout } = require("node:timers/promises");
const { GetQueueUrlCommand, SendMessageCommand, SQSClient } = require("@aws-sdk/client-sqs");
const { Consumer } = require("sqs-consumer");

const { JOURNAL: journal, QUEUE: QueueName } = process.env;
const jobs = process.argv.slice(2);

async function handleMessage(message) {
  const job = message.Body;
  const isFirst = !readFileSync(journal, "utf8").includes(`started ${job}\n`);
  appendFileSync(journal, `started ${job}\n`);
  if (job === "failing") throw new Error("the job always fails");
  if (job === "hanging" && isFirst) await setTimeout(3_600_000);
  appendFileSync(journal, `finished ${job}\n`);
  return message;
}

async function main() {
  const sqs = new SQSClient();
  const { QueueUrl } = await sqs.send(new GetQueueUrlCommand({ QueueName }));
  for (const MessageBody of jobs) await sqs.send(new SendMessageCommand({ QueueUrl, MessageBody }));
  if (jobs.length > 0) return;
  const consumer = Consumer.create({ queueUrl: QueueUrl, handleMessage });
  consumer.on("error", console.error);
  consumer.start();
}

main();
