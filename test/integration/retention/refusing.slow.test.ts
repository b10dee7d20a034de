/** Tests what publishers and operators see when a retention rule reaches its limit and refuses new messages (whenFull=refuse). */
import { once } from "node:events";
import { expect, it } from "vitest";
import { eventually } from "../../support/eventually.ts";
import { connectBridge } from "../bridge/support.ts";
import { Api } from "../consumers/api.ts";
import { clientAt, edgeOf, started } from "../edges/stage.ts";
import { overviewAt, payloadsOf, publishTo, putRule } from "./support.ts";

async function fullNode() {
  const node = await started();
  await putRule(node.url, "audit/#", { bytes: 2_000, whenFull: "refuse" });
  expect(await publishTo(node.url, "audit/old", "x".repeat(3_000))).toBe("stored");
  const makeRoom = () => fetch(`${node.url}/topics/audit%2Fold`, { method: "DELETE" });
  return { node, ensureCapacity: makeRoom };
}

it("when a retention rule with whenFull=refuse is full, members and edges refuse publishes until a deletion frees space", async () => {
  const { node, ensureCapacity } = await fullNode();
  const edge = await edgeOf([node]);
  for (const at of [node, edge]) {
    for (const topic of ["audit/a", "audit/a&delay=1s"])
      expect(await publishTo(at.url, topic, "x")).toBe("507 retention_full");
    const client = await clientAt(at, { protocolVersion: 5 });
    await client.publishAsync("audit/a", "x", { qos: 0 });
    for (const qos of [1, 2] as const)
      await expect(client.publishAsync("audit/a", "x", { qos })).rejects.toMatchObject({ code: 0x97 });
    await client.publishAsync("other", "x", { qos: 1 });
    const older = await clientAt(at, { protocolVersion: 4 });
    older.publish("audit/a", "x", { qos: 1 });
    await once(older.stream, "close");
    expect((await overviewAt(at.url)).problems).toContainEqual(
      expect.objectContaining({ kind: "rule_refusing", subject: "audit/#" }),
    );
  }
  expect(await (await fetch(`${node.url}/metrics`)).text()).toContain(
    'jangada_retention_rule_refusing{filter="audit/#"} 1',
  );
  await ensureCapacity();
  await eventually(async () => expect(await publishTo(edge.url, "audit/a", "again")).toBe("stored"));
  expect(await payloadsOf(node.url, "audit/a")).toEqual(["again"]);
});

it.each([1, 2] as const)(
  "a 3.1.1 client that retries a QoS %i publish refused by a full retention rule does not duplicate its other messages",
  async (qos) => {
    const { node, ensureCapacity } = await fullNode();
    const client = await clientAt(node, {
      protocolVersion: 4,
      clientId: "device",
      clean: false,
      reconnectPeriod: 20,
    });
    let closes = 0;
    client.on("close", () => closes++).on("error", () => undefined);
    const sent = Promise.all([
      client.publishAsync("other", "before", { qos: 1 }),
      client.publishAsync("audit/a", "refused", { qos }),
      client.publishAsync("other", "behind", { qos: 1 }),
    ]);
    await expect.poll(() => closes).toBeGreaterThan(3);
    await ensureCapacity();
    await sent;
    expect(await payloadsOf(node.url, "other")).toEqual(["before", "behind"]);
    expect(await payloadsOf(node.url, "audit/a")).toEqual(["refused"]);
  },
);

it("a bridge that is blocked by a full retention rule still delivers the QoS 0 messages of other topics", async () => {
  const [{ node }, other] = await Promise.all([fullNode(), started()]);
  const api = new Api(node.url);
  await connectBridge(api, "site", {
    to: `mqtt://${other.node.mqtt}`,
    filters: [],
    in: ["audit/#", "sensor"],
  });
  for (const qos of [0, 1]) {
    await publishTo(other.url, `audit/a&qos=${qos}`, "x");
    await publishTo(other.url, "sensor&qos=0", String(qos));
  }
  await eventually(async () => expect(await payloadsOf(node.url, "sensor")).toEqual(["0", "1"]));
});

it("a bridge that is blocked by a full retention rule delivers its messages in order once space is free", async () => {
  const [{ node, ensureCapacity }, other] = await Promise.all([fullNode(), started()]);
  const api = new Api(node.url);
  await connectBridge(api, "site", { to: `mqtt://${other.node.mqtt}`, filters: [], in: ["audit/#"] });
  for (const payload of ["1", "2", "3"]) await publishTo(other.url, "audit/a", payload);
  await eventually(async () =>
    expect((await api.show("site")).lastError?.message).toMatch(/retention rule is full/),
  );
  await ensureCapacity();
  await eventually(async () => expect(await payloadsOf(node.url, "audit/a")).toEqual(["1", "2", "3"]));
});
