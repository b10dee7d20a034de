/** Tries an invalid and a valid payload on every way in, at a member and at an edge. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { eventually } from "../../support/eventually.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { StreamClient } from "../../support/stream-client.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { Api } from "../consumers/api.ts";
import { subscribed } from "../edges/stage.ts";
import { connectPacket, publishPacket, RawClient } from "../mqtt/support/raw-client.ts";
import { ACCEPTED, WAYS } from "../refusals/ways.ts";
import { FAULT, INVALID, lettersOf, SCHEMA, schemaOf, setSchema, storedIn, VALID } from "./support.ts";

const nodes = {} as Record<"member" | "edge" | "remote", TestNode>;
let admin: Api;
let topics = 0;

beforeAll(async () => {
  [nodes.member, nodes.remote] = await Promise.all([startTestNode(), startTestNode()]);
  admin = new Api(nodes.member.url);
  await setSchema(admin, "#");
  nodes.edge = await startTestNode({ edgeOf: [nodes.member.url] });
});

afterAll(async () => {
  for (const node of [nodes.edge, nodes.member, nodes.remote]) await node.close();
});

/** Returns a new topic with a schema of its own, so that its count starts at 0. */
async function checkedTopic(): Promise<string> {
  topics += 1;
  await setSchema(admin, `t${topics}`);
  return `t${topics}`;
}

describe.each(["member", "edge"] as const)("at the %s,", (role) => {
  const here = (): Api => new Api(nodes[role].url);

  it.each(Object.entries(WAYS))("%s lets only the valid payload in", async (_, way) => {
    const topic = await checkedTopic();
    const heard = await subscribed(await connectMqttJs(nodes[role].mqttPort), topic);
    const send = await way.open({ node: nodes[role], remote: nodes.remote, topic });

    expect(await send(INVALID)).toMatch(way.told);
    const reason = expect.stringContaining(`${FAULT} (schema of ${topic})`);
    const publisher = way.isBridge ? { bridge: topic } : way.isReported ? { clientId: topic } : {};
    const letters = way.isDeadLettered ? [{ payload: INVALID, publisher, reason }] : [];
    if (way.isUnanswered) await expect.poll(() => lettersOf(admin, topic)).toEqual(letters);
    expect(await lettersOf(admin, topic)).toEqual(letters);
    expect((await admin.ask(`GET /topic/retained?topic=${topic}`)).status).toBe(404);
    if (way.isBridge) await admin.shows(topic, { refused: 1, received: 0 });
    if (way.isReported)
      await eventually(async () =>
        expect((await admin.do(`GET /clients/${topic}`)).events).toContainEqual(
          expect.objectContaining({ code: "invalid_payload", detail: reason, topic, count: 1 }),
        ),
      );

    // An MQTT client sends this on the same connection, and never reconnects.
    expect(await send(VALID)).toMatch(ACCEPTED);
    await eventually(() => expect(heard).toEqual([VALID]));
    expect(await storedIn(admin, topic)).toEqual([VALID]);
    expect(await schemaOf(admin, topic)).toMatchObject({
      refused: 1,
      lastRefusal: { topic, reason, ...publisher },
    });
  });

  it("a refusal keeps the last good value, which an empty payload still clears", async () => {
    const topic = await checkedTopic();
    const client = await connectMqttJs(nodes[role].mqttPort, { protocolVersion: 4 });
    const retained = () => admin.ask(`GET /topic/retained?topic=${topic}`);
    for (const payload of [VALID, '{"lat":'])
      await client.publishAsync(topic, payload, { qos: 1, retain: true });
    expect((await retained()).json.payload).toBe(VALID);
    await client.publishAsync(topic, "", { qos: 1, retain: true });
    expect((await retained()).status).toBe(404);
    await here().do(`POST /topic/messages?topic=${topic}&retain=true`, VALID);
    await here().do(`POST /topic/messages?topic=${topic}&retain=true`, "");
    expect((await retained()).status).toBe(404);
    expect((await schemaOf(admin, topic)).refused).toBe(1);
  });

  it("imports and presence are not checked", async () => {
    const topic = await checkedTopic();
    const readings = [{ time: Date.now() - 3_600_000, value: 1 }];
    await here().do(`POST /topic/imported?topic=${topic}`, { readings });
    const present = (info: string) =>
      autoClose(StreamClient.open(`${nodes[role].url}/stream?presence=${topic}&info=${info}`));
    const first = await present("old");
    await expect.poll(() => storedIn(admin, topic)).toEqual([expect.stringContaining("old")]);
    await present("new");
    first.close();
    await expect
      .poll(async () => (await storedIn(admin, topic)).at(-1), { timeout: 20_000 })
      .toContain("new");
    expect((await schemaOf(admin, topic)).refused).toBe(0);
  });

  it("a QoS 2 message that is resent after a reconnect makes one dead letter", async () => {
    const topic = await checkedTopic();
    const connect = connectPacket(topic);
    // Clear the Clean Session flag.
    connect[9] = 0;
    for (const [isPresent, flags] of [
      [0, 0x04],
      [1, 0x0c],
    ]) {
      const client = await RawClient.open(nodes[role].mqttPort);
      client.send(connect);
      await client.expect(`20 02 0${isPresent} 00`);
      const publish = publishPacket(topic, INVALID, 7);
      publish[0] = 0x30 | flags!;
      client.send(publish);
      await client.expect("50 02 00 07");
      client.send("e0 00");
      await client.expectClosed();
    }
    expect(await lettersOf(admin, topic)).toHaveLength(1);
    expect((await schemaOf(admin, topic)).refused).toBe(1);
  });

  it.each(["exists", "never existed"])("deleting a topic that %s erases its dead letters", async (state) => {
    const [topic, other] = [await checkedTopic(), await checkedTopic()];
    const client = await connectMqttJs(nodes[role].mqttPort, { protocolVersion: 4 });
    const publish = (name: string, payload: string) => client.publishAsync(name, payload, { qos: 1 });
    const readable = async () =>
      (await storedIn(here(), "$dead/$schema")).filter((payload) => payload.endsWith(topic));
    if (state === "exists") await publish(topic, VALID);
    await publish(other, `beside ${topic}`);
    await publish(topic, `secret of ${topic}`);
    expect(await readable()).toHaveLength(2);
    await admin.ask(`DELETE /topic?topic=${topic}`);
    await publish(topic, `later in ${topic}`);
    expect(await readable()).toEqual([`beside ${topic}`, `later in ${topic}`]);
  });

  it("a retry of a message that was stored before its schema gets the original result", async () => {
    const topic = await checkedTopic();
    await admin.do(`PUT /schemas?filter=${topic}`, {});
    const requests = [
      [`POST /topic/messages?topic=${topic}`, INVALID],
      [`POST /topic/messages?topic=${topic}&delay=1h`, INVALID],
      [`PATCH /topic/retained?topic=${topic}`, INVALID],
      ["POST /transactions", { publish: [{ topic, payload: INVALID }] }],
    ] as const;
    const sendAll = async (key: string) => {
      const answers = [];
      for (const [at, [line, body]] of requests.entries())
        answers.push(await new Api(nodes[role].url, { "idempotency-key": key + at }).ask(line, body));
      return answers.map(({ outcome, json }) => [outcome, json.id ?? json.key ?? json.results]);
    };
    const first = await sendAll(topic);
    expect(first.map(([outcome]) => outcome)).toEqual(requests.map(() => expect.any(Number)));
    await admin.do(`PUT /schemas?filter=${topic}&force=true`, SCHEMA);
    expect(await sendAll(topic)).toEqual(first);
    expect(await sendAll(`new-${topic}`)).toEqual(requests.map(() => ["invalid_payload", undefined]));
  });
});

it("separate records are refused one by one", async () => {
  const topic = await checkedTopic();
  const lines = [VALID, INVALID, VALID].map((payload) => JSON.stringify({ message: { payload } }));
  const api = new Api(admin.url, { "content-type": "application/x-ndjson" });
  const { results } = await api.do(`POST /topic/records?topic=${topic}&separate=true`, lines.join("\n"));
  expect(results.map(({ code }: { code?: string }) => code)).toEqual([
    undefined,
    "invalid_payload",
    undefined,
  ]);
  expect(await storedIn(admin, topic)).toEqual([VALID, VALID]);
});

it("none of 30 concurrent patches at two nodes is lost, and each is checked as merged", async () => {
  const topic = await checkedTopic();
  const patch = (at: number, body: object) =>
    new Api((at % 2 === 0 ? nodes.member : nodes.edge).url).ask(`PATCH /topic/retained?topic=${topic}`, body);
  await patch(0, { lat: 1 });
  const fields = Array.from({ length: 30 }, (_, at) => ({ [`f${at}`]: at }));
  const answers = await Promise.all([...fields, { lat: null }].map((body, at) => patch(at, body)));
  expect(answers.map(({ outcome }) => outcome)).toEqual([...fields.map(() => 200), "invalid_payload"]);
  const stored = await storedIn(admin, topic);
  expect(stored).toHaveLength(31);
  expect(JSON.parse(stored.at(-1)!)).toEqual(Object.assign({ lat: 1 }, ...fields));
  expect((await schemaOf(admin, topic)).refused).toBe(1);
});

it("the most specific filter wins", async () => {
  await admin.do("PUT /schemas?filter=free/%2B", {});
  await admin.publish("free/1", "anything");
  expect((await admin.ask("POST /topic/messages?topic=free/1/2", "anything")).json.detail).toContain(
    "(schema of #)",
  );
});
