/** Tests on a whole node that a shared subscription keeps its backlog, and that no message stops it. */
import { expect, it } from "vitest";
import { eventually } from "../../support/eventually.ts";
import { Fleet, GROUP, isInOrder } from "./fleet.ts";

const TRUCKS = ["stolen", ..."abcdefghi"];
const sorted = (payloads: readonly string[]): string[] => [...new Set(payloads)].sort();

async function expectProcessed(fleet: Fleet, payloads: readonly string[]): Promise<void> {
  await eventually(() => expect(new Set(fleet.processed).size).toBeGreaterThanOrEqual(payloads.length), 50);
  expect(sorted(fleet.processed).join()).toBe(sorted(payloads).join());
}

it("a deny rule holds back only its own truck, whose readings arrive once it is removed", async () => {
  const fleet = await Fleet.start();
  await fleet.offlineWorker("w");
  const waiting = await fleet.publish(TRUCKS, 50);
  await fleet.admin("deny @users read,write 'trucks/stolen/#'");
  const worker = await fleet.worker("w");
  const all = [...waiting, ...(await fleet.publish(TRUCKS, 50, 50))];
  await expectProcessed(
    fleet,
    all.filter((it) => !it.startsWith("stolen")),
  );
  expect(await fleet.group()).toMatchObject({ backlog: 10, drops: { total: 0 } });
  await fleet.admin("deny rm @users read,write 'trucks/stolen/#'");
  await expectProcessed(fleet, all);
  expect([worker.connected, isInOrder(fleet.processed)]).toEqual([true, true]);
});

it("a deny rule does not disconnect the only worker, which has a clean session", async () => {
  const fleet = await Fleet.start();
  const worker = await fleet.worker("w", { clean: true, properties: {} });
  await fleet.admin("deny worker read 'trucks/#'");
  const all = await fleet.publish(TRUCKS, 30);
  expect([fleet.processed, (await fleet.group())?.backlog]).toEqual([[], 30]);
  await fleet.admin("deny rm worker read 'trucks/#'");
  await expectProcessed(fleet, all);
  expect(worker.connected).toBe(true);
});

it("the backlog survives a block, a new password and a narrower grant", async () => {
  const fleet = await Fleet.start();
  await fleet.offlineWorker("w");
  const before = await fleet.publish(TRUCKS, 10);
  await fleet.admin("user block worker");
  const blocked = await fleet.publish(TRUCKS, 10, 10);
  fleet.password = await fleet.admin("user passwd worker");
  await fleet.admin("user unblock worker");
  await fleet.admin("revoke worker read 'trucks/#'");
  const revoked = await fleet.publish(TRUCKS, 10, 20);
  await fleet.admin("grant worker read 'trucks/+/fuel'");
  await fleet.worker("w");
  await expectProcessed(fleet, [...before, ...blocked, ...revoked]);
});

it("more readings than a group queues in memory wait for a worker, and arrive in order", async () => {
  const fleet = await Fleet.start();
  await fleet.offlineWorker("w");
  const all = await fleet.publish(TRUCKS, 12_000);
  expect(await fleet.group()).toMatchObject({ backlog: 12_000, drops: { total: 0 } });
  await fleet.worker("w");
  await expectProcessed(fleet, all);
  expect(isInOrder(fleet.processed)).toBe(true);
});

it("a fast worker that stops has at most 256 messages in flight, and the rest of its window goes to the next", async () => {
  const fleet = await Fleet.start();
  await fleet.offlineWorker("w");
  const all = await fleet.publish(TRUCKS, 12_000);
  const worker = await fleet.connect({ username: "worker", password: fleet.password });
  let received = 0;
  const write = worker.stream.write;
  worker.on("message", (_topic, payload) => {
    received += 1;
    if (received <= 5_000) fleet.processed.push(payload.toString());
    // From here on, the worker reads messages, but its acknowledgements are lost.
    else worker.stream.write = () => true;
  });
  await worker.subscribeAsync(GROUP, { qos: 1 });
  await eventually(() => expect(received).toBeGreaterThan(5_000), 50);
  await fleet.worker("next");
  await eventually(async () => expect((await fleet.group())?.backlog).toBe(0), 50);
  expect(received).toBeLessThanOrEqual(5_000 + 256);
  worker.stream.write = write;
  worker.stream.destroy();
  await expectProcessed(fleet, all);
});

it.each(["none", "topic"])(
  "with the order %s, a reading that crashes every worker is set aside",
  async (order) => {
    const fleet = await Fleet.start();
    await fleet.admin(`share set ingest --order ${order}`);
    const letters = await fleet.letters();
    await fleet.offlineWorker("w");
    const [bad, ...others] = await fleet.publish(TRUCKS, 41);
    fleet.supervise("w", { react: (payload) => (payload === bad ? "crash" : "ack") });
    await expectProcessed(fleet, others);
    await eventually(() => expect(letters.map(({ payload }) => String(payload))).toEqual([bad]));
    expect(fleet.crashes).toBeLessThanOrEqual(5);
    expect(order === "none" || isInOrder(fleet.processed)).toBe(true);
  },
);

it("nothing is set aside while every reading crashes the worker", async () => {
  const fleet = await Fleet.start();
  const letters = await fleet.letters();
  await fleet.offlineWorker("w");
  const all = await fleet.publish(TRUCKS, 20);
  fleet.supervise("w", { react: () => (fleet.crashes < 15 ? "crash" : "ack") });
  await expectProcessed(fleet, all);
  expect(letters).toEqual([]);
});

it("a PUBACK with a failure code makes a dead letter, and the reading is not sent again", async () => {
  const fleet = await Fleet.start();
  const letters = await fleet.letters();
  const refused: string[] = [];
  await fleet.worker("w", {
    react: (payload) => (payload === "a:0" && refused.push(payload) ? 0x99 : "ack"),
  });
  const [, ...others] = await fleet.publish(["a"], 5);
  await expectProcessed(fleet, others);
  await eventually(() => expect(letters).toHaveLength(1));
  expect(letters[0]?.properties?.userProperties).toMatchObject({
    "jangada-topic": "trucks/a/fuel",
    "jangada-reason": "the worker refused the message with the reason code 0x99",
  });
  expect(refused).toEqual(["a:0"]);
});

it("what the only clean-session worker leaves behind is counted, before and after it returns", async () => {
  const fleet = await Fleet.start();
  const clean = { clean: true, properties: {} };
  const worker = await fleet.worker("w", { ...clean, react: () => "hang" });
  await fleet.publish(TRUCKS, 20);
  worker.stream.destroy();
  await eventually(async () =>
    expect((await fleet.group())?.drops).toMatchObject({ total: 20, workerLeft: 20 }),
  );
  await fleet.worker("w", clean);
  expect(await fleet.group()).toMatchObject({ connected: 1, drops: { total: 20 } });
});
