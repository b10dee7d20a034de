/**
 * Answers a device team's support questions with `jangada clients` on three real processes. Devices connect to
 * other nodes than the one that is asked. The tests share the cluster, and run in order.
 */
import { once } from "node:events";
import { connect } from "node:net";
import type { IClientOptions, MqttClient } from "mqtt";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { ask, askJson, publishBatch } from "../../../load/lib/ask-cluster.ts";
import { Cluster } from "../../../load/lib/cluster.ts";
import type { ClusterNode } from "../../../load/lib/cluster-node.ts";
import { connectPacket } from "../../../load/lib/mqtt-packets.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { clientReport } from "../../../src/services/overview/clients/shapes.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import { eventually } from "../../support/eventually.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { run } from "../cli/in-process.ts";

const directory = temporaryDirectory("client-report");
let cluster: Cluster;

const soon = <Result>(check: () => Promise<Result>) => eventually(check, 100);

beforeAll(async () => {
  cluster = await Cluster.start({ size: 3, testbed: new LoopbackTestbed(directory) });
  await soon(async () =>
    expect(await askJson(cluster, "/overview")).toMatchObject({ behaviour: NEWEST_CLUSTER_VERSION }),
  );
}, 120_000);

afterAll(async () => {
  await cluster.close();
  removeDirectory(directory);
});

const urlOf = ({ http }: ClusterNode): string => `http://${http.host}:${http.port}`;

/** Runs a command at node 1, and returns what it prints. */
async function jangada(...words: string[]): Promise<string> {
  return (await run([...words, "--url", urlOf(cluster.node(1))])).stdout.toString();
}

const reportOn = async (id: string) =>
  clientReport.parse(JSON.parse(await jangada("clients", "show", id, "--json")));
const causesOf = async (id: string) => (await reportOn(id)).events.map(({ kind, cause }) => cause || kind);

function device(node: number, clientId: string, options: IClientOptions = {}): Promise<MqttClient> {
  return connectMqttJs(cluster.node(node).mqtt.port, { clientId, ...options });
}

/** Connects a device and breaks its connection, eight times. */
async function eightOutages(clientId: string): Promise<void> {
  for (let round = 0; round < 8; round += 1) {
    (await device(2, clientId)).stream.destroy();
    await soon(async () => {
      expect((await fetch(`${urlOf(cluster.node(1))}/sessions/${clientId}`)).status).toBe(404);
    });
  }
}

async function disconnectWith(clientId: string, reasonCode: number, reasonString: string): Promise<void> {
  await (await device(3, clientId)).endAsync(false, { reasonCode, properties: { reasonString } });
}

const EIGHT_OUTAGES = Array(8).fill(["connection_lost", "connected"]).flat();
const PERSISTENT: IClientOptions = { clean: false, properties: { sessionExpiryInterval: 3_600 } };

/** A way to lose a command. `id` is both the device's client id and the expected reason. */
interface Loss {
  readonly id: string;
  /** The device's options before the command is published, and when it comes back. */
  readonly before?: IClientOptions;
  readonly after?: IClientOptions;
  /** The QoS of its subscription. */
  readonly qos?: 0 | 1;
  /** Additional parameters of the publish request. */
  readonly query?: string;
}

const LOSSES: readonly Loss[] = [
  { id: "expired", query: "&expires=1" },
  {
    id: "packet_too_large",
    before: { clean: false, properties: { sessionExpiryInterval: 3_600, maximumPacketSize: 200 } },
  },
  { id: "session_expired", before: { clean: false, properties: { sessionExpiryInterval: 1 } } },
  { id: "clean_start", after: { ...PERSISTENT, clean: true } },
  { id: "qos0_publish", query: "&qos=0" },
  { id: "qos0_subscription", qos: 0 },
  { id: "clean_session", before: { protocolVersion: 4 } },
  { id: "no_session_expiry", before: { clean: false } },
];
const BATTERY_LOW = 'reason code 0x83 (implementation specific error) and the reason "battery low"';

it("the subscriptions of a clean session are shown by clients show and sessions show", async () => {
  const client = await device(2, "lamp");
  await client.subscribeAsync({ "lamp/set": { qos: 1, nl: true }, "$share/all/news": { qos: 0 } });
  expect(await jangada("clients", "show", "lamp")).toMatch(
    /^lamp: connected\nIt is connected to node 2\.\n.*Subscriptions:\n {2}lamp\/set \(QoS 1\)\n {2}\$share\/all\/news \(QoS 0\)\n/s,
  );
  expect(JSON.parse(await jangada("sessions", "show", "lamp", "--json"))).toMatchObject({
    subscriptions: 2,
    filters: [{ filter: "lamp/set", qos: 1, noLocal: true }, { filter: "$share/all/news" }],
  });
  expect(await jangada("clients")).toMatch(/^lamp\tmqtt\tconnected to node 2\t/m);
  expect(await jangada("clients", "--state", "offline")).toBe("");
});

it("without $clients/, each outage has its own row, and the report says how to store them", async () => {
  await eightOutages("forgotten");
  expect(await causesOf("forgotten")).toEqual(EIGHT_OUTAGES);
  const text = await jangada("clients", "show", "forgotten");
  expect(text.match(/the outage lasted at least/g)).toHaveLength(7);
  expect(text).toContain("run `jangada presence clients on`");
});

it("without $clients/, the reason in a DISCONNECT is shown as a problem", async () => {
  await disconnectWith("weak", 0x83, "battery low");
  await soon(async () =>
    expect((await reportOn("weak")).diagnosis).toMatchObject({
      reason: expect.stringContaining(BATTERY_LOW),
      isProblem: true,
    }),
  );
});

it("with $clients/, events are listed once, and the reason in a DISCONNECT is published", async () => {
  expect(await jangada("presence", "clients", "on")).toBe("on\n");
  await eightOutages("flaky");
  expect(await causesOf("flaky")).toEqual(EIGHT_OUTAGES);
  await disconnectWith("sensor", 0x83, "battery low");
  await disconnectWith("wordy", 0, `a\u001b[2J${"é".repeat(1_000)}`);
  const statusOf = async (id: string) =>
    JSON.parse(await jangada("history", `$clients/${id}`, "--last", "1"));
  await soon(async () => {
    expect(await statusOf("sensor")).toMatchObject({
      reason: "disconnected",
      reasonCode: 0x83,
      reasonString: "battery low",
    });
    expect(await statusOf("wordy")).toMatchObject({ reasonCode: 0, reasonString: `a [2J${"é".repeat(97)}…` });
  });
  expect((await reportOn("wordy")).diagnosis.isProblem).toBe(false);
});

it("a device that keeps waking without a DISCONNECT is no problem", async () => {
  for (let round = 0; round < 15; round += 1) {
    // A half-open socket never responds when the node closes the connection, like a sleeping device.
    const socket = connect({ ...cluster.node(2 + (round % 2)).mqtt, allowHalfOpen: true });
    // Reset it at the end. An orderly close would be the response of a live device, and count as a shared id.
    onTestFinished(() => void socket.resetAndDestroy());
    socket.on("error", () => undefined).write(connectPacket("sleeper"));
    await once(socket, "data");
  }
  const report = await reportOn("sleeper");
  expect(report.events.filter(({ cause }) => cause === "taken_over")).toHaveLength(14);
  expect(report.diagnosis).toEqual({ reason: "It is connected to node 2.", remedy: "", isProblem: false });
  const findings = await jangada("doctor");
  expect(findings).not.toContain("shared_client_id");
  expect(findings).toContain("clients connected to this node: ");
});

it("two devices with one client id are a problem in the report, the list, doctor and the metrics", async () => {
  for (const node of [2, 3])
    (await device(node, "twin", { reconnectPeriod: 20 })).on("error", () => undefined);
  await soon(async () =>
    expect(await jangada("doctor")).toMatch(
      /shared_client_id: Two or more devices share the client id twin\./,
    ),
  );
  await soon(async () => {
    expect((await reportOn("twin")).diagnosis.remedy).toContain("a client id of its own");
    expect(await jangada("clients", "ls", "twin")).toContain("Several devices share this client id.");
    expect(await cluster.node(1).metric('jangada_problems{kind="shared_client_id",severity="warning"}')).toBe(
      1,
    );
  });
});

it.each(LOSSES)("after a command is lost through $id, the report says so", async ({ id, ...loss }) => {
  const { before = PERSISTENT, after = before, qos = 1, query = "" } = loss;
  const topic = `devices/${id}/commands`;
  const first = await device(2, id, before);
  await first.subscribeAsync(topic, { qos });
  await first.endAsync();
  const sessionOf = async () => (await ask(cluster, `/sessions/${id}`)).body;
  await soon(async () => expect(await sessionOf()).not.toContain('"connected":true'));
  await askJson(cluster, `/topic/messages?topic=${topic}${query}`, { method: "POST", body: "x".repeat(500) });
  if (id === "expired")
    await soon(async () => expect((await reportOn(id)).messages).toMatchObject([{ reason: "expired" }]));
  if (id === "session_expired")
    await soon(async () => expect(await sessionOf()).toContain("session_not_found"));
  await (await device(3, id, after)).subscribeAsync(topic, { qos });
  await soon(async () =>
    expect(await reportOn(id)).toMatchObject({
      diagnosis: {
        reason: expect.stringMatching(
          /^It is connected to node 3\. The client has missed a message\. The (message|client|subscription)/,
        ),
        remedy: expect.stringMatching(/\w/),
        isProblem: true,
      },
      messages: [{ topic, reason: id, count: 1, countExact: true }],
    }),
  );
});

it("an offline client without a Session Expiry Interval is told to set one, and where to find its messages", async () => {
  await (await device(2, "hasty", { clean: false })).endAsync();
  await soon(async () =>
    expect((await reportOn("hasty")).deliveryWarning?.remedy).toMatch(
      /^Set a Session Expiry Interval above 0 .* `jangada trace TOPIC --client ID`/,
    ),
  );
});

it("the report counts a session's pending messages, and the backlog that a clean start then discards", async () => {
  const first = await device(2, "valve", PERSISTENT);
  await first.subscribeAsync(["valve/set", "valve/news"], { qos: 1 });
  await first.endAsync();
  await soon(async () => expect((await ask(cluster, "/sessions/valve")).body).toContain('"connected":false'));
  await publishBatch(cluster, "valve/news", Array(30).fill("1"));
  await publishBatch(cluster, "valve/set", ["1", "2"]);
  await soon(async () =>
    expect(await jangada("clients", "show", "valve")).toMatch(
      /lag: 32\n.*pending \(offline\) {2}2 messages on valve\/set.*at least 18 messages on valve\/news/s,
    ),
  );
  expect((await reportOn("valve")).diagnosis.isProblem).toBe(false);
  await device(3, "valve");
  await soon(async () =>
    expect(await jangada("clients", "show", "valve")).toMatch(
      /dropped \(clean_start\) {2}2 messages on valve\/set.*session discarded \(clean_start\) {2}with a backlog of at least 20 messages/s,
    ),
  );
});

it("devices that reconnect at once after a node crash are recorded as node_down, not as taken over", async () => {
  const ids = Array.from({ length: 20 }, (_, at) => `moved-${at}`);
  await Promise.all(ids.map((id) => device(2, id)));
  await cluster.node(2).kill();
  await Promise.all(ids.map((id) => soon(() => device(3, id))));
  for (const id of ids)
    await soon(async () => expect((await causesOf(id)).slice(-2)).toEqual(["node_down", "connected"]));
}, 120_000);

it("after all nodes have restarted, the report still has each outage and its reason", async () => {
  await (await device(3, "pump")).subscribeAsync("pump/set", { qos: 1 });
  await publishBatch(cluster, "pump/set", ["1"]);
  await Promise.all(cluster.nodes.map((node) => node.kill()));
  await Promise.all(cluster.nodes.map((node) => node.start()));
  await soon(async () => expect(await causesOf("flaky")).toEqual(EIGHT_OUTAGES));
  const text = await jangada("clients", "show", "sensor");
  expect(text).toContain(BATTERY_LOW);
  expect(text).toMatch(/^offline since: 20\d\d-/m);
  expect(text).not.toContain("presence clients on");
  for (const { id } of LOSSES.slice(0, 6))
    expect((await reportOn(id)).messages).toMatchObject([{ reason: id }]);
  expect(await jangada("clients", "ls", "sensor")).toContain(BATTERY_LOW);
}, 120_000);

it("for a client whose node was killed, the trace does not doubt the id or suggest $clients/", async () => {
  await soon(async () => expect(await causesOf("pump")).toEqual(["node_down", "connected"]));
  const text = await jangada("trace", "pump/set", "--client", "pump");
  expect(text).toMatch(/unknown \(no_session\).*counted as connected/s);
  expect(text).not.toMatch(/Check the id|presence clients on/);
  expect(await jangada("trace", "pump/set", "--client", "typo")).toContain("Check the id.");
});

it("for a client whose node was killed, the report gives only a lower bound for the outage", async () => {
  expect(await jangada("clients", "show", "pump")).toMatch(
    /^offline since: \S+ or earlier$.*node_down .*the outage may have begun earlier\./ms,
  );
  await soon(() => device(3, "pump"));
  expect(await jangada("clients", "show", "pump")).toMatch(
    /node_down .*The time is when the cluster noticed, so the outage lasted at least \d/,
  );
});
