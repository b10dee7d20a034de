/**
 * Scenarios that follow the fault phase. Each begins with idle groups and a healthy cluster, so it can demand more than
 * the general checks: exact counts, a limit on crashes, and no dead letter at all.
 */
import { mayTrim } from "../profile.ts";
import { deleteGroup, putGroup, steerLetters, TIMEOUT_MS } from "./commands.ts";
import type { GroupLog, Reading } from "./observations.ts";
import { type GroupPlan, nameOf, type Scenario, type WorkerPlan } from "./plan.ts";
import { describeMissing, type Stage } from "./stage.ts";
import { Worker } from "./worker.ts";

/** The most worker restarts that one bad message may cause. */
const CRASHES_MAX = 5;
/** A number of readings that exceeds the small limits on a group's queue. */
const MANY = 60;
const FOREVER = Number.POSITIVE_INFINITY;

export const SCENARIO_STEPS: Readonly<Record<Scenario, (stage: Stage, log: GroupLog) => Promise<void>>> = {
  "stuck worker": stuckWorker,
  poison,
  outage: (stage, log) => failing(stage, log, workersOf(stage, log), "while nothing succeeded"),
  "broken worker": brokenWorker,
  end,
  expiry,
  removal,
  redrive,
  discard,
  seek,
  "late start": lateStart,
  "hung worker": hungWorker,
  "one job at a time": oneJobAtATime,
  "QoS 0 backlog": qos0Backlog,
};

function workersOf(stage: Stage, log: GroupLog): Worker[] {
  return stage.workers.filter(({ plan }) => log.workers.includes(plan));
}

/** Waits until the group has finished all but `allowed` of the readings. */
async function finishes(
  stage: Stage,
  log: GroupLog,
  readings: Reading[],
  rule: string,
  allowed = (): number => 0,
): Promise<void> {
  await stage.until(() => {
    const missing = readings.filter((it) => !log.finished.has(it));
    return missing.length > allowed() ? describeMissing(log, missing, rule) : null;
  });
}

/** One worker stops processing. It may hold up only its own keys, or in an unordered group only its own messages. */
async function stuckWorker(stage: Stage, log: GroupLog): Promise<void> {
  const [stuck, other] = workersOf(stage, log);
  if (stuck === undefined || other === undefined) return;
  const topics = stage.topicsOf(log);
  const probes = await stage.publish(topics, topics.length);
  await finishes(stage, log, probes, "rule 1");
  const free = log.deliveries
    .filter(({ reading, connection }) => probes.includes(reading) && connection.worker !== stuck.plan)
    .map(({ reading }) => reading.topic);
  stuck.isStuck = true;
  const readings = await stage.publish(topics, 2 * MANY);
  const rule = "beside a stuck worker";
  if (log.plan.levels === null) await finishes(stage, log, readings, rule, () => log.counts.inFlight);
  else
    await finishes(
      stage,
      log,
      readings.filter(({ topic }) => free.includes(topic)),
      rule,
    );
  stuck.isStuck = false;
}

/** One reading among many crashes whoever gets it. Only that one becomes a dead letter, and soon. */
async function poison(stage: Stage, log: GroupLog): Promise<void> {
  const topics = stage.topicsOf(log);
  const before = await stage.publish(topics, 10);
  const bad = stage.devices.publish(topics[0]!, { kind: "poison" });
  stage.isTrickling = true;
  const good = [...before, ...(await stage.publish(topics, 30))];
  if (!Number.isFinite(bad.acknowledgedMs)) return;
  await finishes(stage, log, [bad, ...good], "rule 4");
  const crashes = log.deliveries.filter((it) => it.reading === bad && it.outcome === "crashed").length;
  stage.world.check(
    // A worker that acknowledges in batches is sent several suspects at once, which takes more attempts.
    crashes <= CRASHES_MAX || log.workers.some(({ style }) => style === "batches"),
    () => `groups, rule 4: ${nameOf(log.plan)} sets ${bad.id} aside only after ${crashes} crashes`,
  );
  checkInnocent(stage, log, good, `beside ${bad.id}`);
}

async function brokenWorker(stage: Stage, log: GroupLog): Promise<void> {
  const workers = workersOf(stage, log);
  if (workers.length > 1) await failing(stage, log, workers.slice(-1), "for one broken worker");
}

/** Every message crashes these workers for a while, and none may become a dead letter for that. */
async function failing(stage: Stage, log: GroupLog, workers: readonly Worker[], when: string): Promise<void> {
  const chance = stage.world.chance.stream(when);
  for (const worker of workers) worker.isFailing = true;
  const readings = await stage.publish(stage.topicsOf(log), chance.pick([1, 3, 20]));
  stage.isTrickling = chance.of(0.5);
  if (workers.length < log.workers.length) await finishes(stage, log, readings, "beside a broken worker");
  else await stage.sleep(chance.pick([3_000, 12_000]));
  for (const worker of workers) worker.isFailing = false;
  await finishes(stage, log, readings, "after an outage");
  checkInnocent(stage, log, readings, when);
}

function checkInnocent(stage: Stage, log: GroupLog, readings: readonly Reading[], when: string): void {
  const letter = log.letters.find(({ reading }) => readings.includes(reading));
  stage.world.check(
    letter === undefined,
    () => `groups, rule 4: ${nameOf(log.plan)} sets ${letter?.reading.id} aside ${when}, which is innocent`,
  );
}

/** Adds an unordered group with one worker, which is not started yet. */
function addGroup(
  stage: Stage,
  share: string,
  root: string,
  keptBy: GroupPlan["keptBy"],
  traits: Partial<WorkerPlan> = {},
): [GroupLog, Worker] {
  const { plan, seen } = stage.context;
  const group: GroupPlan = { share, root, levels: null, keptBy };
  const own = {
    ...plan.workers[0]!,
    name: share,
    groups: [group],
    isPersistent: keptBy === "session",
    ...traits,
  };
  return [seen.add(group, [own]), new Worker(own, stage.context)];
}

async function startWorker(stage: Stage, worker: Worker): Promise<void> {
  stage.workers.push(worker);
  worker.start();
  await stage.until(() =>
    worker.isReady ? null : `liveness: ${worker.plan.name} cannot connect and subscribe`,
  );
}

/** The only worker of a group dies with its clean session, and returns. Its backlog counts as dropped all the while. */
async function end(stage: Stage): Promise<void> {
  const [log, worker] = addGroup(stage, "ending", "ending", null);
  await startWorker(stage, worker);
  worker.isStuck = true;
  const count = stage.world.chance.stream("end").pick([3, 20, MANY]);
  const { length } = await stage.publish(stage.topicsOf(log), count);
  const shows = (when: string) => (): string | null => {
    const { dropped } = log.counts;
    const isRight = length <= dropped && dropped <= count;
    return isRight
      ? null
      : `rule 6: ${nameOf(log.plan)} has ended with ${length} messages, and shows ${dropped} dropped ${when}`;
  };
  worker.leave("dies", 0);
  worker.awayUntilMs = FOREVER;
  await stage.until(shows("afterwards"));
  Object.assign(worker, { awayUntilMs: 0, isStuck: false });
  await stage.until(() => (worker.isReady ? null : "liveness: the worker of an ended group cannot return"));
  await stage.look();
  await stage.until(shows("when its worker is back"));
}

/** A message expires while it waits for an offline worker. Its trace says so. */
async function expiry(stage: Stage): Promise<void> {
  const [log, worker] = addGroup(stage, "expiring", "expiring", "session");
  await startWorker(stage, worker);
  worker.leave("goes offline", 0);
  worker.awayUntilMs = FOREVER;
  await stage.sleep(500);
  await stage.publish(stage.topicsOf(log), stage.world.chance.stream("expiry").pick([0, MANY]));
  const reading = stage.devices.publish(stage.topicsOf(log)[0]!, { expires: true });
  await stage.sleep(600);
  let state: string | null = null;
  if (Number.isFinite(reading.acknowledgedMs))
    await stage.until(() => {
      void stage.operator.trace(reading, log.plan).then((answer) => {
        state = answer;
      });
      const isRight = state === "dropped" || state === "removed";
      return isRight ? null : `trace: ${reading.id} has expired in ${nameOf(log.plan)}, and is ${state}`;
    });
  worker.awayUntilMs = 0;
}

/** A group that an operator has created collects messages without any worker. Removing it counts them as dropped. */
async function removal(stage: Stage): Promise<void> {
  const [log] = addGroup(stage, "removed", "removed", null);
  const name = nameOf(log.plan);
  await stage.command(`create ${name}`, () => putGroup(log.plan, null));
  const { length } = await stage.publish(
    stage.topicsOf(log),
    stage.world.chance.stream("removal").pick([3, MANY]),
  );
  await stage.until(() =>
    log.counts.unfinished >= length
      ? null
      : `rule 6: ${name} keeps ${log.counts.unfinished} of ${length} messages`,
  );
  await stage.look();
  const { unfinished } = log.counts;
  await stage.command(`remove ${name}`, (life) => deleteGroup(life, log.plan));
  await stage.look();
  const { dropped } = log.counts;
  stage.world.check(
    dropped === unfinished,
    () => `groups, rule 6: ${name} was removed with ${unfinished} messages, and shows ${dropped} dropped`,
  );
}

/** Adds dead letters to those of the fault phase, and then fixes the bug of the workers. */
async function failAndFix(stage: Stage, log: GroupLog): Promise<void> {
  for (const [at, topic] of stage.topicsOf(log).entries())
    stage.devices.publish(topic, { kind: at === 0 ? "poison" : "invalid" });
  await stage.sleep(500);
  await stage.settle();
  for (const reading of stage.context.seen.readings.values()) reading.kind = "good";
}

async function steer(stage: Stage, log: GroupLog, action: "redrive" | "discard"): Promise<void> {
  if (action === "redrive") log.redrivesMs.push(stage.world.nowMs);
  await stage.command(`${action} the dead letters`, (life) => steerLetters(life, log.plan, action));
}

/** After a redrive, a worker has processed every message that ever was a dead letter. */
async function redrive(stage: Stage, log: GroupLog): Promise<void> {
  await failAndFix(stage, log);
  await steer(stage, log, "redrive");
  await stage.until(() => {
    const done = new Set(
      log.deliveries.filter((it) => it.outcome === "acknowledged").map((it) => it.reading),
    );
    const left = log.letters.find(({ reading }) => !done.has(reading) && !reading.expires);
    return left === undefined
      ? null
      : `redrive: ${nameOf(log.plan)} does not deliver ${left.reading.id} again`;
  });
}

/** A redrive does not bring back the dead letters that were discarded. */
async function discard(stage: Stage, log: GroupLog): Promise<void> {
  await failAndFix(stage, log);
  const { length } = log.deliveries;
  await steer(stage, log, "discard");
  await steer(stage, log, "redrive");
  await stage.sleep(1_000);
  const again = log.deliveries[length]?.reading.id;
  stage.world.check(
    again === undefined,
    () => `groups, discard: ${nameOf(log.plan)} delivers ${again} again`,
  );
}

/** Starts the group at an earlier message. The general checks then apply to all messages after it. */
async function seek(stage: Stage, log: GroupLog): Promise<void> {
  const { ledger, profile } = stage.context.setting;
  const chance = stage.world.chance.stream("seek");
  // Retention may have removed the messages that every group has finished.
  const after = mayTrim(profile) ? ledger.head : chance.whole(Math.max(0, ledger.head - 200), ledger.head);
  log.restart(after);
  await stage.command(`start ${nameOf(log.plan)} after ${after}`, () =>
    putGroup(log.plan, { after, messages: chance.pick([0, 10, 500]) }),
  );
}

/** A new group processes earlier messages. */
async function lateStart(stage: Stage, { plan }: GroupLog): Promise<void> {
  const [log, worker] = addGroup(stage, "late", plan.root, "operator");
  await seek(stage, log);
  await startWorker(stage, worker);
}

/** One of two workers hangs. It is disconnected after the group's timeout, and the other finishes its messages. */
async function hungWorker(stage: Stage): Promise<void> {
  const { world, context } = stage;
  const chance = world.chance.stream("hung worker");
  const group: GroupPlan = {
    share: "hanging",
    root: "hanging",
    levels: chance.pick([null, 0]),
    keptBy: "operator",
  };
  // At QoS 2, the messages could not go to the other worker.
  const traits = { ...context.plan.workers[0]!, groups: [group], qos: 1, style: "serial" } as const;
  const plans = ["hung", "healthy"].map((name) => ({ ...traits, name }));
  const log = context.seen.add(group, plans);
  const [hung, healthy] = plans.map((plan) => new Worker(plan, context)) as [Worker, Worker];
  if (group.levels !== null)
    await stage.command("set the order", () => ({
      kind: "set-share",
      name: group.share,
      order: "topic",
      levels: 0,
    }));
  await stage.command("set the timeout", () => ({ ...putGroup(group, null), timeoutMs: TIMEOUT_MS }));
  for (const worker of [hung, healthy]) await startWorker(stage, worker);
  const connections = [hung.connection!, healthy.connection!];
  Object.assign(hung, { isStuck: true, awayUntilMs: FOREVER });
  const begunMs = world.nowMs;
  const readings = await stage.publish(stage.topicsOf(log), chance.pick([4, MANY]));
  await finishes(stage, log, readings, "beside a worker that hangs");
  const [hungMs = 0, healthyMs] = connections.map(({ endedMs }) => endedMs - begunMs);
  // Log time may run a little faster than the simulation's.
  world.check(
    hungMs > 0.8 * TIMEOUT_MS && healthyMs === FOREVER,
    () => `groups, timeout: ${nameOf(group)} disconnects its workers after ${hungMs} and ${healthyMs} ms`,
  );
  Object.assign(hung, { isStuck: false, awayUntilMs: 0 });
}

/** A worker does one job, acknowledges it, and sends DISCONNECT. None of the other jobs becomes a dead letter. */
async function oneJobAtATime(stage: Stage): Promise<void> {
  const [log, worker] = addGroup(stage, "cron", "cron", "session", {
    style: "serial",
    workMs: 40,
    restartMs: 300,
  });
  await startWorker(stage, worker);
  worker.leavesAfterJob = true;
  const readings = await stage.publish(stage.topicsOf(log), 12);
  await finishes(stage, log, readings, "with a worker that leaves properly");
  checkInnocent(stage, log, readings, "with a worker that leaves properly");
  worker.leavesAfterJob = false;
}

/** Readings with QoS 0 wait for the first worker of a group that an operator has created, even past their retention. */
async function qos0Backlog(stage: Stage): Promise<void> {
  const [log, worker] = addGroup(stage, "collecting", "collecting", "operator");
  await stage.command(`create ${nameOf(log.plan)}`, () => putGroup(log.plan, null));
  const count = stage.world.chance.stream("QoS 0 backlog").pick([3, MANY]);
  const readings = await stage.publish(stage.topicsOf(log), count, { qos: 0 });
  await stage.sleep(2_000);
  await startWorker(stage, worker);
  await finishes(stage, log, readings, "QoS 0");
}
