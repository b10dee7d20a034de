/** Runs a program, from creating its users to shutting the nodes down, and returns what happened. */
import { type AccessChange, NO_LIMITS } from "../../src/base/access/model.ts";
import { ModelClock } from "./clock.ts";
import { Cluster } from "./cluster.ts";
import { ModelDevice } from "./device.ts";
import { History } from "./history.ts";
import { ModelNode } from "./node.ts";
import { Observer } from "./observer.ts";
import type { Program, User } from "./program.ts";
import type { Trace } from "./trace.ts";

/** How long the nodes keep running after the last device has finished. It outlasts every keep-alive timeout. */
const AFTERMATH_MS = 150_000;
const PROGRAM_MS_MAX = 7 * 86_400_000;

function changesOf({ name, ...rates }: User): AccessChange[] {
  return [
    { op: "set-user", name, password: "pw", groups: [] },
    { op: "grant", to: name, right: "read", filter: "#" },
    { op: "grant", to: name, right: "write", filter: "#" },
    { op: "set-limits", to: name, limits: { ...NO_LIMITS, ...rates } },
  ];
}

export async function run(program: Program, trace?: Trace): Promise<History> {
  const clock = new ModelClock();
  const history = new History(program, clock, trace);
  const observer = new Observer(history, clock);
  const cluster = new Cluster(program, clock, (envelope, applied) => observer.applied(envelope, applied));
  const nodes = cluster.brokers.map((broker) => new ModelNode(broker, clock, observer));
  const until = (isDone: () => boolean): Promise<void> => clock.runUntil(isDone, PROGRAM_MS_MAX);
  const wait = (start: (done: () => void) => unknown): Promise<void> => {
    let isDone = false;
    start(() => {
      isDone = true;
    });
    return until(() => isDone);
  };

  await Promise.all(nodes.map(({ server }) => server.start()));
  const changes = program.users.flatMap(changesOf);
  await wait((done) => cluster.brokers[0]?.submit({ kind: "change-access", changes }, done));
  const at = (ms: number, task: () => void): unknown => clock.after(ms - clock.monotonicMs(), task);
  for (const stall of program.stalls) {
    at(stall.fromMs, () => {
      history.note("cluster", stall.saturates ? "stalls, with backpressure" : "stalls");
      cluster.stall(stall);
    });
    at(stall.toMs, () => {
      history.note("cluster", "recovers");
      cluster.recover();
    });
  }
  const devices = program.devices.map((plan) => new ModelDevice(plan, nodes, history, clock));

  const { shutdownMs } = program;
  if (shutdownMs === null) await until(() => devices.every(({ isFinished }) => isFinished));
  await wait((done) => (shutdownMs === null ? clock.after(AFTERMATH_MS, done) : at(shutdownMs, done)));
  history.shutdown = history.note("cluster", "shuts down");
  await wait((done) => Promise.all(nodes.map(({ server }) => server.stop())).then(done));
  await wait((done) => clock.after(AFTERMATH_MS, done));
  return history;
}
