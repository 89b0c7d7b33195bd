// The application of released.py, for the TypeScript package of the previous release.
const { createInterface } = require("node:readline");
const { connect } = require("flotilla-client");

async function main(role, topic, group) {
  const client = await connect();
  const show = ({ value }) => console.log(`${value}`);
  if (role === "produce") {
    const producer = client.producer();
    for await (const line of createInterface({ input: process.stdin })) producer.send(topic, line);
    await producer.flush();
  } else if (role === "consume") {
    const consumer = await client.consumer(topic, { group });
    for await (const record of consumer.records()) show(record);
  } else {
    await client.work(topic, { group, handler: show });
  }
  await client.close();
}

main(...process.argv.slice(2));
