/** Tests streams that send only each topic's latest value (`?latest=`), at a member, after its restart, and at an edge. */
import { expect, it } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { sample } from "../../support/effort.ts";
import { publishMessage, sendJson } from "../../support/http-calls.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { seededBytes } from "../../support/seeded-random.ts";
import { StreamClient } from "../../support/stream-client.ts";
import type { TestNode } from "../../support/test-node.ts";
import { run } from "../cli/support.ts";
import { as, closedHost, grant, revoke } from "../http/access/closed-host.ts";
import { edgeOf, started, streamAt } from "./stage.ts";

interface Received {
  readonly id: string;
  readonly topic: string;
  readonly payload: string;
  readonly expiresAt?: unknown;
}

const recordsOf = ({ events }: StreamClient): Received[] =>
  events.filter(({ event }) => event === undefined).map(({ data }) => JSON.parse(data));

async function readThrough(node: TestNode, query: string, lastId: string): Promise<Received[]> {
  const stream = await streamAt(node, `topic=cars/%2B&${query}`);
  await stream.until(() => recordsOf(stream).at(-1)?.id === lastId);
  stream.close();
  return recordsOf(stream);
}

it("a stream of latest values ends with the same value for each topic as a stream of all messages", async () => {
  const first = await started();
  const nodes = [first, await edgeOf([first])];
  const publisher = await connectMqttJs(first.mqttPort);
  const live = await streamAt(first, "topic=cars/%2B");
  const seen: Received[] = [];
  const deleted = new Set<string>();
  const mark = () => publishMessage(first.url, "cars/mark", "mark");
  const resume = async (node: TestNode, lastId: string) =>
    readThrough(node, `latest=10ms&from=${seen.at(-1)?.id ?? "earliest"}`, lastId);
  for (const [step, byte] of seededBytes(sample(150, 1_500)).entries()) {
    const topic = `cars/${byte % 16}`;
    const kind = byte >> 4;
    if (kind === 0) {
      await sendJson(first.url, `DELETE /topics/${encodeURIComponent(topic)}`);
      deleted.add(topic);
    } else if (kind < 3) {
      // Keep only some of the messages, as if the connection broke partway.
      seen.push(...(await resume(nodes[step % 2] ?? first, await mark())).slice(0, byte % 5));
    } else {
      const properties = byte % 4 === 0 ? { messageExpiryInterval: 1 } : {};
      await publisher.publishAsync(topic, kind === 3 ? "" : `${step}`, { qos: 1, retain: true, properties });
      deleted.delete(topic);
    }
  }
  const lastId = await mark();
  await live.until(() => recordsOf(live).at(-1)?.id === lastId);
  const expires = ({ expiresAt }: Received): boolean => expiresAt !== undefined;
  expect(recordsOf(live).some(expires)).toBe(true);
  await expect
    .poll(async () => (await readThrough(first, "from=earliest", lastId)).some(expires))
    .toBe(false);
  const stateOf = (records: Received[]): Received[] =>
    records.filter(
      (one) =>
        one === records.findLast(({ topic }) => topic === one.topic) &&
        !deleted.has(one.topic) &&
        !expires(one),
    );
  const state = stateOf(recordsOf(live));
  expect(stateOf([...seen, ...(await resume(first, lastId))])).toEqual(state);

  // Restart, so that the nodes that are read next have none of the messages in memory.
  await nodes[1]?.stop();
  await first.stop();
  const member = await started({ dataDir: first.dataDir });
  for (const node of [member, await edgeOf([member])])
    expect(await readThrough(node, "from=earliest&latest=1h", lastId)).toEqual(state);
  const flags = ["--latest", "1s", "--from", "earliest", "--count", `${state.length}`, "--url", member.url];
  const { stdout } = await run(["sub", "cars/+", ...flags]);
  expect(String(stdout)).toBe(state.map(({ payload }) => `${payload}\n`).join(""));
});

it("a stream of latest values applies permission changes for the user whose ticket opened it", async () => {
  const host = await closedHost([grant("ann", "read", "cars/1")]);
  const publish = (car: number, text: string) => host.admin(`POST /topic/messages?topic=cars/${car}`, text);
  await publish(1, "1");
  await publish(1, "2");
  await publish(2, "3");
  const { json } = await host.ask("POST /tickets", as("ann"), { topics: ["cars/+"] });
  const stream = await autoClose(StreamClient.open(`${json.url}&latest=10ms&from=earliest`));
  const payloads = () => recordsOf(stream).map(({ payload }) => payload);
  await expect.poll(payloads).toEqual(["2"]);
  host.change(grant("ann", "read", "cars/+"));
  await publish(3, "4");
  await expect.poll(payloads).toEqual(["2", "4"]);
  host.change(revoke("ann", "read", "cars/+"));
  await stream.ended();
});
