/** Tests what a group does about real workers that hang, that leave after each job, or that are away. */
import { expect, it } from "vitest";
import { eventually } from "../../support/eventually.ts";
import { Fleet, GROUP } from "./fleet.ts";

const QUOTED = `'${GROUP}'`;
const TRUCKS = Array.from({ length: 30 }, (_, at) => `t${at}`);

it("a worker of an ordered group that acknowledges nothing is named, and later loses its messages", async () => {
  const fleet = await Fleet.start();
  await fleet.admin("share set ingest --order topic");
  const hung = await fleet.worker("hung", { react: () => "hang" });
  const told = new Promise((resolve) => hung.once("disconnect", resolve));
  for (const id of ["one", "two"]) await fleet.worker(id);
  expect(await fleet.admin(`share set ${QUOTED} --timeout 3s`)).toContain("timeout 3s");
  const all = await fleet.publish(TRUCKS, 90);
  await eventually(async () =>
    expect(await fleet.get("/metrics")).toContain('jangada_shared_worker_stalled_seconds{client="hung"}'),
  );
  expect(await told).toMatchObject({ reasonCode: 0x98 });
  await eventually(() => expect(fleet.processed.toSorted()).toEqual(all.toSorted()));
});

it("a change of a group's timeout or of its workers keeps the other", async () => {
  const fleet = await Fleet.start();
  await fleet.admin(`share add ${QUOTED} --worker worker`);
  expect(await fleet.group()).toMatchObject({ timeoutSeconds: 1_800 });
  await fleet.admin(`share set ${QUOTED} --timeout none`);
  expect(await fleet.group()).toMatchObject({ timeoutSeconds: null, namedWorkers: ["worker"] });
  await fleet.admin(`share add ${QUOTED} --timeout 2h`);
  await fleet.admin(`share set ${QUOTED} --unset worker`);
  expect(await fleet.group()).toMatchObject({ timeoutSeconds: 7_200, namedWorkers: [] });
});

/** Runs a worker that acknowledges one job, and then sends DISCONNECT. */
async function doOneJob(fleet: Fleet, reasonCode: number): Promise<void> {
  const { processed } = fleet;
  const before = processed.length;
  const worker = await fleet.worker("cron", { react: () => (processed.length === before ? "ack" : "hang") });
  await eventually(() => expect(processed).toHaveLength(before + 1));
  // The group sends it the next jobs, which it never starts.
  await eventually(async () => {
    const { backlog, inFlight } = (await fleet.group())!;
    expect(backlog === 0 || inFlight > 0).toBe(true);
  });
  await worker.endAsync(false, { reasonCode });
  await eventually(async () => expect((await fleet.group())?.connected).toBe(0));
}

it("a worker that sends DISCONNECT after each job gets all jobs done, in order", async () => {
  const fleet = await Fleet.start();
  await fleet.admin(`share add ${QUOTED}`);
  const all = await fleet.publish(["a"], 8);
  for (const _ of all) {
    await doOneJob(fleet, 0);
    expect(await fleet.group()).toMatchObject({ failing: 0, dead: 0 });
  }
  expect(fleet.processed).toEqual(all);
});

it("a DISCONNECT with an error code still counts against the unacknowledged messages", async () => {
  const fleet = await Fleet.start();
  await fleet.admin(`share add ${QUOTED}`);
  await fleet.publish(["a"], 8);
  for (let run = 0; run < 2; run += 1) await doOneJob(fleet, 0x80);
  expect((await fleet.group())?.failing).toBeGreaterThan(0);
});

it("readings with QoS 0 wait for the workers of a permanent group, even past their retention", async () => {
  const fleet = await Fleet.start();
  await fleet.admin(`share add ${QUOTED}`);
  const all = await fleet.publish(["a", "b"], 20, 0, 0);
  await eventually(async () => expect((await fleet.group())?.backlog).toBe(20));
  // A change of the rules makes retention run now.
  await fleet.admin("retention set 'trucks/#' --last 1");
  const worker = await fleet.connect({ username: "worker", password: fleet.password });
  await worker
    .on("message", (_, payload) => fleet.processed.push(String(payload)))
    .subscribeAsync(GROUP, { qos: 1 });
  await eventually(() => expect(fleet.processed).toEqual(all));
});
