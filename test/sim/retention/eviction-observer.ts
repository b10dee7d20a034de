/** Reports a process's evictions of idle topics, and the jobs' topics that it rejects, to `EvictionAudit`. */
import type { Serving } from "../../../src/node/serving.ts";
import type { Topic } from "../../../src/state-machine/machine.ts";
import { intercept, type Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import type { Moment } from "./eviction-audit.ts";
import { JOBS } from "./job-topics.ts";
import { cursorsOf } from "./removal-observer.ts";

export function watchEvictions({ history }: Setting, life: Life, serving: Serving): void {
  const { evictions } = history.losses;
  const { evictor, submitter, admission, ledger, clock } = serving;
  const leaving = new Set<number>();
  let chosen: Topic[] = [];
  const moment = (): Moment => ({
    name: `node ${life.id}`,
    machine: life.replica.machine,
    nowMs: clock.nowMs(),
    pending: submitter.pendingCommands,
    leaving,
    cursors: cursorsOf(life.replica.machine),
  });
  intercept(ledger.evicting, "count", (count) => (topic, sign) => {
    if (sign === 1) chosen.push(topic);
    else leaving.delete(topic.id);
    count(topic, sign);
  });
  intercept(evictor, "makeRoom", (makeRoom) => (shortage, recheck, names) => {
    chosen = [];
    if (!makeRoom(shortage, recheck, names)) return false;
    evictions.chooses(moment(), chosen);
    for (const { id } of chosen) leaving.add(id);
    return true;
  });
  intercept(submitter, "submit", (submit) => (command, done, reserved) => {
    if (command.kind === "evict-topics") evictions.asks(command.topics);
    submit(command, done, reserved);
  });
  intercept(admission, "reserve", (reserve) => (command, identity) => {
    const result = reserve(command, identity);
    const isJob = command.kind === "publish" && command.topic.startsWith(JOBS);
    if (isJob && result.kind === "failed" && result.code === "too_many_topics") evictions.rejects(moment());
    return result;
  });
}
