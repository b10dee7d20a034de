/** Tests how operators list, redrive and discard a shared subscription's failing messages and dead letters. */
import { expect, it } from "vitest";
import type { FailedJob } from "../../../clients/js/src/index.ts";
import type { Overview } from "../../../clients/js/src/wire.ts";
import { eventually } from "../../support/eventually.ts";
import { run } from "../cli/support.ts";
import { Fleet, GROUP } from "./fleet.ts";

const QUOTED = `'${GROUP}'`;

async function all<Row>(rows: AsyncIterable<Row>): Promise<Row[]> {
  const found: Row[] = [];
  for await (const row of rows) found.push(row);
  return found;
}

/** Starts a worker that refuses the first `count` readings once, and returns their dead letters. */
async function refuse(fleet: Fleet, trucks: readonly string[], count: number): Promise<FailedJob[]> {
  let refused = 0;
  await fleet.worker("w", { react: () => (refused++ < count ? 0x99 : "ack") });
  await fleet.publish(trucks, count);
  await eventually(async () => expect((await fleet.group())?.dead).toBe(count));
  return all(fleet.client().shares.dead(GROUP));
}

it("dead letters are listed, shown, redriven and discarded one at a time", async () => {
  const fleet = await Fleet.start();
  const [first, second, third] = await refuse(fleet, ["a"], 3);
  expect((await fleet.admin(`share dead ${QUOTED}`)).split("\n")[0]?.split("\t")).toEqual([
    ...[first?.id, "trucks/a/fuel", "attempts 1", expect.stringMatching(/^died 2/)],
    "the worker refused the message with the reason code 0x99",
  ]);
  expect(await fleet.admin("share ls")).toMatch(/\t3 dead letters$/);
  expect(await fleet.admin(`share job ${QUOTED} ${second?.letterId}`)).toMatch(/^payload: a:1$/m);
  expect(await fleet.admin(`share redrive ${QUOTED} ${second?.id}`)).toBe(`offered ${second?.id} again`);
  await eventually(() => expect(fleet.processed).toEqual(["a:1"]));
  expect(await fleet.admin(`share discard ${QUOTED} ${first?.id}`)).toBe(`discarded ${first?.id}`);
  expect(await fleet.admin(`share discard ${QUOTED} ${first?.id}`)).toBe("");
  await expect(fleet.admin(`share redrive ${QUOTED} ${first?.id}`)).rejects.toThrow(/jangada share dead/);
  expect(await all(fleet.client().shares.dead(GROUP))).toEqual([third]);
  expect(await fleet.admin(`share discard ${QUOTED} --all`)).toBe("discarded 1 dead letter");
  expect(await fleet.admin(`share redrive ${QUOTED}`)).toBe("offered 0 dead letters again");
  expect([fleet.processed, (await fleet.group())?.dead]).toEqual([["a:1"], 0]);
});

it("all dead letters are listed in pages, and redriven in order", async () => {
  const fleet = await Fleet.start();
  const letters = await refuse(fleet, ["a", "b"], 450);
  expect(await fleet.client().shares.redriveAll(GROUP)).toBe(450);
  await eventually(() => expect(fleet.processed).toEqual(letters.map(({ preview }) => preview)));
  expect(fleet.processed).toHaveLength(450);
});

it("a dead letter whose payload was erased is not redriven, and is kept", async () => {
  const fleet = await Fleet.start();
  const { shares, topics } = fleet.client();
  const [erased] = await refuse(fleet, ["gone", "a"], 2);
  await topics.delete("trucks/gone/fuel");
  await expect(shares.redrive(GROUP, erased?.id ?? "")).rejects.toMatchObject({
    code: "job_undeliverable",
    message: expect.stringContaining('its payload was erased when the topic "trucks/gone/fuel" was deleted'),
  });
  await expect(shares.redriveAll(GROUP)).rejects.toThrow(
    /offered only 1 dead letter again; kept 1 dead letter/,
  );
  await eventually(async () =>
    expect([fleet.processed, await all(shares.dead(GROUP))]).toMatchObject([["a:1"], [{ id: erased?.id }]]),
  );
  await expect(shares.redriveAll(GROUP)).rejects.toThrow(/nothing was redriven/);
});

it("a message that crashes the worker while nothing else succeeds is failing, and can be discarded", async () => {
  const fleet = await Fleet.start();
  const { shares } = fleet.client();
  await fleet.offlineWorker("w");
  await fleet.publish(["a"], 1);
  for (const crashes of [1, 2]) {
    await fleet.worker("w", { react: () => "crash" }).catch(() => undefined);
    await eventually(async () =>
      expect([fleet.crashes, (await fleet.group())?.connected]).toEqual([crashes, 0]),
    );
  }
  const { id: waiting } = await fleet.client().publish("trucks/a/fuel", "a:1");
  const [failing] = await all(shares.failing(GROUP));
  expect([failing, (await fleet.group())?.failing]).toMatchObject([
    {
      state: "held",
      attempts: 2,
      preview: "a:0",
      reason: "workers disconnected 2 times before acknowledging it",
    },
    1,
  ]);
  await expect(shares.discard(GROUP, waiting)).rejects.toMatchObject({ code: "job_queued" });
  await shares.redrive(GROUP, failing?.id ?? "");
  await shares.discard(GROUP, failing?.id ?? "");
  await fleet.worker("w");
  await eventually(() => expect(fleet.processed).toEqual(["a:1"]));
  expect(await fleet.group()).toMatchObject({ failing: 0, drops: { undeliverable: 1 } });
});

it("the dead letters of an ended group are listed, and redriven once it is added again", async () => {
  const fleet = await Fleet.start();
  const { shares } = fleet.client();
  const letters = await refuse(fleet, ["a"], 1);
  await fleet.admin("sessions rm w");
  expect(await all(shares.dead(GROUP))).toEqual(letters);
  await expect(shares.redriveAll(GROUP)).rejects.toThrow(/the group has ended/);
  await shares.add(GROUP);
  await shares.redrive(GROUP, letters[0]?.id ?? "");
  expect(await shares.job(GROUP, letters[0]?.id ?? "")).toMatchObject({ state: "waiting" });
  await fleet.worker("next");
  await eventually(() => expect(fleet.processed).toEqual(["a:0"]));
});

it("listing dead letters needs the permission to read their topic, and tells others nothing", async () => {
  const fleet = await Fleet.start();
  const letters = await refuse(fleet, ["a"], 1);
  const reader = await fleet.reader("support", "$dead/$share/ingest/#");
  const stranger = await fleet.reader("stranger", "trucks/#");
  const failureOf = (group: string): Promise<string> => all(stranger.shares.dead(group)).then(String, String);
  expect(await all(reader.shares.dead(GROUP))).toEqual(letters);
  expect(await failureOf(GROUP)).toMatch(/may not list the dead letters/);
  expect(await failureOf("$share/unknown/trucks/#")).toBe(await failureOf(GROUP));
  await expect(reader.shares.discardAll(GROUP)).rejects.toMatchObject({ code: "not_authorized" });
  await fleet.admin("deny support read 'trucks/a/#'");
  await expect(all(reader.shares.dead(GROUP))).rejects.toMatchObject({ code: "not_authorized" });
});

it("the topic of the dead letters is read and deleted like any other", async () => {
  const fleet = await Fleet.start();
  const admin = fleet.client();
  await refuse(fleet, ["a"], 2);
  const { deadTopic } = await admin.shares.get(GROUP);
  expect(deadTopic).toMatch(/^\$dead\/\$share\/ingest\/\d+$/);
  expect((await all(admin.history(deadTopic))).map((it) => it.text())).toEqual(["a:0", "a:1"]);
  for await (const message of admin.subscribe(deadTopic, { from: "earliest" })) {
    expect(message.text()).toBe("a:0");
    break;
  }
  const env = { JANGADA_DATA_DIR: fleet.dataDir };
  const { stdout } = await run(["sub", deadTopic, "--from", "earliest", "--count", "2"], { env });
  expect(String(stdout)).toMatch(/a:0.*a:1/s);
  expect(await fleet.admin("topics export trucks/a/fuel")).toMatch(/"deadLetter".*"deadLetter"/s);
  await admin.topics.delete(deadTopic);
  expect([await all(admin.shares.dead(GROUP)), (await fleet.group())?.dead]).toEqual([[], 0]);
});

it("the overview and the metrics report dead letters, and messages that wait for a permission", async () => {
  const fleet = await Fleet.start();
  await refuse(fleet, ["a"], 2);
  await fleet.admin("deny worker read 'trucks/stolen/#'");
  await fleet.publish(["stolen"], 3);
  const { problems }: Overview = JSON.parse(await fleet.get("/overview"));
  expect(problems.filter(({ subject }) => subject === GROUP).map(({ kind }) => kind)).toEqual([
    "share_unauthorized",
    "dead_letters",
  ]);
  expect((await fleet.get("/metrics")).match(/^jangada_shared_(dead|failing|withheld).*/gm)).toEqual([
    "jangada_shared_dead_messages 2",
    "jangada_shared_failing_messages 0",
    "jangada_shared_withheld_messages 3",
  ]);
});
