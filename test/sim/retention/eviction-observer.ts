/** Reports a process's evictions of idle topics, and the jobs' topics that it rejects, to `EvictionAudit`. */
import type { Serving } from "../../../src/node/serving.ts";
import { intercept, type Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import type { Moment } from "./eviction-audit.ts";
import { JOBS } from "./job-topics.ts";
import { cursorsOf } from "./removal-observer.ts";

export function watchEvictions({ history }: Setting, life: Life, serving: Serving): void {
  const { evictions } = history.losses;
  const { evictor, submitter, admission, clock } = serving;
  const leaving = new Set<number>();
  let isEvicting = false;
  const moment = (): Moment => ({
    name: `node ${life.id}`,
    machine: life.replica.machine,
    nowMs: clock.nowMs(),
    pending: submitter.pendingCommands,
    leaving,
    cursors: cursorsOf(life.replica.machine),
  });
  intercept(evictor, "makeRoom", (makeRoom) => (shortage) => {
    isEvicting = true;
    const outcome = makeRoom(shortage);
    isEvicting = false;
    return outcome;
  });
  intercept(submitter, "submit", (submit) => (command, done, reserved) => {
    if (!isEvicting || (command.kind !== "evict-topics" && command.kind !== "end-topics"))
      return submit(command, done, reserved);
    evictions.asks(moment(), command.topics);
    for (const { id } of command.topics) leaving.add(id);
    submit(command, (result) => {
      for (const { id } of command.topics) leaving.delete(id);
      done(result);
    });
  });
  intercept(admission, "reserve", (reserve) => (command, identity) => {
    const result = reserve(command, identity);
    const isJob = command.kind === "publish" && command.topic.startsWith(JOBS);
    if (isJob && result.kind === "failed" && result.code === "too_many_topics") evictions.rejects(moment());
    return result;
  });
}
