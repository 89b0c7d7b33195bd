// The billing handler of shop.py in TypeScript.

import { context, propagation } from "@opentelemetry/api";
import { NodeTracerProvider } from "@opentelemetry/sdk-trace-node";
import { connect } from "flotilla-client";

interface Order {
  order: number;
  item: string;
}

async function charge({ order, item }: Order): Promise<void> {
  const headers: Record<string, string> = {};
  propagation.inject(context.active(), headers);
  const response = await fetch(`${process.env.PARTNERS}/charge/${order}/${item}`, { method: "POST", headers });
  if (!response.ok) throw new Error(`the bank responded with status ${response.status}`);
}

new NodeTracerProvider().register();
const client = await connect();
const events = client.producer();
await client.queue("billing", { decode: (value) => value as Order }).work(
  async ({ data, key, value }) => {
    await charge(data);
    await events.send("orders", value, { key, routingKey: "order.paid", messageId: `order.paid-${data.order}` });
  },
  { concurrency: 4 },
);
await client.close();
