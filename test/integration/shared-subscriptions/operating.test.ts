/** Tests how operators create, move and remove a shared subscription, and name its workers. */
import { expect, it } from "vitest";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { eventually } from "../../support/eventually.ts";
import { Fleet, GROUP } from "./fleet.ts";

const QUOTED = `'${GROUP}'`;
const LASTS = `it lasts even without workers, until you run: jangada share rm ${QUOTED}`;
const CLEAN = { clean: true, properties: {} };

const processed = (fleet: Fleet, payloads: readonly string[]): Promise<void> =>
  eventually(() => expect(fleet.processed).toEqual(payloads));

it("an added group collects messages before its first worker, and after its last", async () => {
  const audited: unknown[] = [];
  const audit = { ...silentLogger, info: (fields: unknown) => void audited.push(fields) };
  const fleet = await Fleet.start({}, { ...silentLogger, audit });
  await fleet.publish(["early"], 2);
  expect((await fleet.admin(`share add ${QUOTED} --from latest`)).split("\n")).toEqual([
    `added ${GROUP}, backlog 0; everyone who may read its filter may be a worker`,
    LASTS,
  ]);
  expect(audited.at(-1)).toMatchObject({ act: "PUT /share", changes: [`group "${GROUP}"`, 'from "latest"'] });
  const first = await fleet.publish(["a"], 3);
  const worker = await fleet.worker("w", CLEAN);
  await processed(fleet, first);
  await eventually(async () => expect((await fleet.group())?.inFlight).toBe(0));
  await worker.endAsync();
  await fleet.publish(["a"], 2, 3);
  expect(await fleet.admin("share ls")).toBe(
    `${GROUP}\tunordered\t0 workers\tbacklog 2\t0 in flight\t0 dropped\tpermanent`,
  );
  // Adding it again, as a deployment script does, must not move it.
  expect(await fleet.admin(`share add ${QUOTED} --from earliest`)).toContain(`kept ${GROUP}, backlog 2;`);
});

it("a group starts at the oldest message, and a seek replays from an id or a time, with QoS 0 too", async () => {
  const fleet = await Fleet.start();
  const admin = fleet.client();
  const { id } = await admin.publish("trucks/a/fuel", "a:0");
  await admin.publish("trucks/a/fuel", "a:1", { qos: 0 });
  await admin.publish("trucks/b/fuel", "b:2");
  await admin.publish("other", "no");
  expect(await fleet.admin(`share add ${QUOTED} --from earliest`)).toMatch(/backlog (about )?3;/);
  // The fixture's workers see only the messages that they acknowledge.
  const worker = await fleet.connect({ username: "worker", password: fleet.password });
  await worker
    .on("message", (_, payload) => fleet.processed.push(String(payload)))
    .subscribeAsync(GROUP, { qos: 1 });
  await processed(fleet, ["a:0", "a:1", "b:2"]);
  for (const [place, payloads] of [
    [id, ["a:1", "b:2"]],
    ["1h", ["a:0", "a:1", "b:2"]],
  ] as const) {
    fleet.processed.length = 0;
    expect(await fleet.admin(`share seek ${QUOTED} ${place} --yes`)).toContain(LASTS);
    await processed(fleet, payloads);
  }
  await eventually(async () =>
    expect(await fleet.group()).toMatchObject({ backlog: 0, backlogExact: true, drops: { total: 0 } }),
  );
});

it("a seek estimates the backlog, skips it with latest, and makes a worker's group permanent", async () => {
  const fleet = await Fleet.start();
  const { shares } = fleet.client();
  await fleet.publish(["a", "b"], 30_000);
  await fleet.offlineWorker("w");
  expect(await shares.get(GROUP)).toMatchObject({ name: GROUP, permanent: false, backlog: 0 });
  expect(await shares.change(GROUP, { seek: "earliest" })).toMatchObject({
    permanent: true,
    backlog: 30_000,
    backlogExact: false,
  });
  expect(await shares.change(GROUP, { seek: "latest" })).toMatchObject({ backlog: 0, backlogExact: true });
});

it("only the named workers get a group's messages", async () => {
  const fleet = await Fleet.start();
  const password = await fleet.admin("user add intern");
  await fleet.admin("grant intern read 'trucks/#'");
  const intern = { username: "intern", password };
  await fleet.worker("curious", intern);
  expect(await fleet.admin(`share set ${QUOTED} --worker worker --worker @ingest`)).toBe(
    `changed ${GROUP}: only worker, @ingest and administrators may be its workers\n${LASTS}`,
  );
  const all = await fleet.publish(["a"], 4);
  await expect(fleet.worker("late", intern)).rejects.toThrow();
  expect((await fleet.admin("share ls")).split("\t").slice(6)).toEqual([
    "4 waiting for a permission",
    "1 worker may read no topic",
    "only for worker, @ingest",
    "permanent",
  ]);
  expect(fleet.processed).toEqual([]);
  await fleet.admin(`share set ${QUOTED} --unset worker`);
  await processed(fleet, all);
});

it("a group shows what waits for a permission, to a monitor that is denied the same truck", async () => {
  const fleet = await Fleet.start();
  const monitor = await fleet.reader("monitor", "$SYS/#", "trucks/#");
  const stranger = await fleet.reader("stranger", "$SYS/#", "trucks/a/#");
  await fleet.admin("deny @users read 'trucks/stolen/#'");
  await fleet.worker("w");
  await fleet.publish(["stolen", "a"], 6);
  const group = await monitor.shares.get(GROUP);
  expect(group).toMatchObject({ backlog: 3, withheld: 3, restricted: 1, workers: [{ mayRead: "some" }] });
  expect(JSON.stringify(group)).not.toContain("stolen");
  expect((await monitor.shares.list().next()).value?.groups).toHaveLength(1);
  await expect(stranger.shares.get(GROUP)).rejects.toMatchObject({ code: "not_authorized" });
  await fleet.admin("deny monitor read 'trucks/#'");
  await expect(monitor.shares.get(GROUP)).rejects.toMatchObject({ code: "not_authorized" });
});

it("an ended group says when and why it ended, until it is removed or added again", async () => {
  const fleet = await Fleet.start();
  await fleet.offlineWorker("w");
  await fleet.publish(["a"], 20);
  await fleet.admin("sessions rm w --yes");
  expect(await fleet.admin("share ls")).toMatch(
    /\t20 dropped \(worker left: 20\)\tended 2\S+Z, because its last worker's session was removed$/,
  );
  expect(await fleet.admin(`share show ${QUOTED}`)).toMatch(
    /^ended\.at: 2\S+Z\nended\.reason: session_removed$/m,
  );
  expect(await fleet.admin(`share add ${QUOTED} --from 1h`)).toMatch(/^added .*, backlog (about )?20;/);
  expect(await fleet.admin(`share rm ${QUOTED} --yes`)).toBe(
    `ended ${GROUP}; it stays listed with 40 dropped (worker left: 40) and 0 dead letters, until you remove it again`,
  );
  expect(await fleet.admin(`share rm ${QUOTED}`)).toBe(`removed ${GROUP}`);
  expect([await fleet.admin(`share rm ${QUOTED}`), await fleet.admin("share ls")]).toEqual(["", ""]);
});

it("removing a group that has workers says that it goes on", async () => {
  const fleet = await Fleet.start();
  await fleet.admin(`share add ${QUOTED}`);
  await fleet.offlineWorker("w");
  expect(await fleet.admin(`share rm ${QUOTED}`)).toContain("still has 1 worker, and ends with the last one");
  expect(await fleet.group()).toMatchObject({ permanent: false, ended: null });
});

it("bad input is refused with the remedy", async () => {
  const fleet = await Fleet.start();
  for (const [line, message] of [
    ["add /ingest/trucks/#", /in a shell, \$share needs single quotes/],
    ["add ingest", /give its name and filter/],
    ["add '$share/ingest/a/#/b'", /filter/],
    ["add '$share/ingest/$SYS/#'", /names no stored topics/],
    [`add ${QUOTED} --from yesterday`, /from is .*earliest/],
    [`add ${QUOTED} --workers a`, /--worker\b/],
    [`add ${QUOTED} --worker @`, /user or a @group/],
    [`seek ${QUOTED} earliest`, /there is no group .*share ls/],
    [`dead ${QUOTED}`, /there is no group/],
    [`discard ${QUOTED}`, /share discard needs either ids, or --all/],
    [`discard ${QUOTED} ..`, /is not an id; jangada share dead '\$share/],
  ] as const)
    await expect(fleet.admin(`share ${line}`), line).rejects.toThrow(message);
  expect(await fleet.admin("share ls")).toBe("");
});
