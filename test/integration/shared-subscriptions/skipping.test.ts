/** Tests that whatever skips waiting messages asks first, with their number, and counts them. */
import type { MqttClient } from "mqtt";
import { expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { eventually } from "../../support/eventually.ts";
import { Fleet, GROUP } from "./fleet.ts";

const QUOTED = `'${GROUP}'`;
const asks = (fleet: Fleet, line: string, skipped: string): Promise<void> =>
  expect(fleet.admin(line), line).rejects.toThrow(`this would skip ${skipped}; add --yes`);

async function droppedFor(fleet: Fleet, reason: string): Promise<number> {
  const line = new RegExp(`^jangada_messages_dropped_total\\{.*reason="${reason}"\\} (\\d+)`, "m");
  return Number(line.exec(await fleet.get("/metrics"))?.[1] ?? 0);
}

/** Publishes `before` messages, and then three more. Returns the id of the last of the former. */
async function publishAround(fleet: Fleet, before: number): Promise<string> {
  await fleet.publish(["a", "b"], before - 1);
  const { id } = await fleet.client().publish("trucks/a/fuel", "last");
  await fleet.publish(["b"], 3);
  return id;
}

it.each([
  ["in memory", 37, "37"],
  ["on disk", limits.sharedWindowMax + 37, "10,037"],
])("a group's seek asks about the messages %s that it skips, and counts them", async (_, count, text) => {
  const fleet = await Fleet.start();
  await fleet.admin(`share add ${QUOTED}`);
  const id = await publishAround(fleet, count);
  await asks(fleet, `share seek ${QUOTED} ${id}`, `${text} waiting messages`);
  await fleet.admin(`share seek ${QUOTED} ${id} --yes`);
  expect(await fleet.group()).toMatchObject({ backlog: 3, drops: { total: count, skipped: count } });
  await asks(fleet, `share seek ${QUOTED} latest`, "3 waiting messages");
  await asks(fleet, `share rm ${QUOTED}`, "3 waiting messages");
});

it.each([
  ["in memory", false],
  ["on disk", true],
])(
  "a consumer's seek, filters and removal ask about the messages %s, and count them",
  async (_, isOnDisk) => {
    const fleet = await Fleet.start();
    await fleet.admin("consumer add jobs 'trucks/#' --as worker");
    // A consumer whose user may read nothing reads no messages from disk.
    if (isOnDisk) await fleet.admin("revoke worker read 'trucks/#'");
    const id = await publishAround(fleet, 37);
    await asks(fleet, `consumer seek jobs ${id}`, "37 waiting messages");
    await asks(fleet, "consumer set jobs 'trucks/a/#'", "21 waiting messages");
    await asks(fleet, "consumer rm jobs", "40 waiting messages");
    await fleet.admin(`consumer seek jobs ${id} --yes`);
    expect(await fleet.client().consumers.get("jobs")).toMatchObject({ skipped: 37, lag: 3 });
    await fleet.admin("consumer rm jobs --yes");
    expect(await droppedFor(fleet, "skipped")).toBe(3);
  },
);

it("forgetting a group's last worker names the group and its messages", async () => {
  const fleet = await Fleet.start();
  for (const id of ["one", "two"]) await fleet.offlineWorker(id);
  await fleet.publish(["a"], 16);
  await fleet.admin("sessions rm one");
  await asks(fleet, "sessions rm two", `16 waiting messages and end the group ${GROUP}`);
});

/** Resumes a persistent session of the user `worker`, and adds the payloads that it gets to `fleet.processed`. */
function billing(fleet: Fleet): Promise<MqttClient> {
  return fleet.connect({
    ...{ clientId: "billing", username: "worker", password: fleet.password },
    ...{ clean: false, properties: { sessionExpiryInterval: 3_600 } },
    customHandleAcks(_topic, payload, _packet, respond) {
      fleet.processed.push(String(payload));
      respond(0);
    },
  });
}

/** Leaves an offline session for which five messages of two trucks wait. */
async function withBacklog(): Promise<[Fleet, string[]]> {
  const fleet = await Fleet.start();
  const client = await billing(fleet);
  await client.subscribeAsync("trucks/#", { qos: 1 });
  await client.endAsync();
  return [fleet, await fleet.publish(["a", "b"], 5)];
}

it.each(["sessions rm billing", "user rm worker"])(
  "%s asks about a session's own backlog, and counts it",
  async (line) => {
    const [fleet] = await withBacklog();
    await asks(fleet, line, "5 waiting messages");
    await fleet.admin(`${line} --yes`);
    expect(await droppedFor(fleet, "skipped")).toBe(5);
  },
);

it.each([
  ["while it is connected", false],
  ["between its connections", true],
])("a session that may read none of its filters gets its backlog after a grant %s", async (_, reconnects) => {
  const [fleet, all] = await withBacklog();
  await fleet.admin("revoke worker read 'trucks/#'");
  const client = await billing(fleet);
  await expect(client.subscribeAsync("trucks/#", { qos: 1 })).rejects.toThrow();
  if (reconnects) await client.endAsync();
  expect(fleet.processed).toEqual([]);
  await fleet.admin("grant worker read 'trucks/+/fuel'");
  if (reconnects) await billing(fleet);
  await eventually(() => expect(fleet.processed).toEqual(all));
});

it("a session that keeps some of its topics loses the backlog of the others, which is counted", async () => {
  const [fleet] = await withBacklog();
  await fleet.admin("deny worker read 'trucks/b/#'");
  await billing(fleet);
  await eventually(() => expect(fleet.processed).toEqual(["a:0", "a:2", "a:4"]));
  expect(await droppedFor(fleet, "revoked")).toBe(2);
});
