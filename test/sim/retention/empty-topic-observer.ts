/**
 * Tells `LossAudit` when a leader may remove an empty topic without a member's response. It may do so once half of
 * `--max-topics` is in use (docs/storage/retention.md#eviction).
 */
import { topicPoolOf } from "../../../src/base/topic-names/topic-pool.ts";
import type { Serving } from "../../../src/node/serving.ts";
import { intercept } from "../nodes/life.ts";
import type { MemberLife } from "../nodes/member-life.ts";
import type { Setting } from "../nodes/setting.ts";
import { topicsMaxOf } from "../profile.ts";

export function watchEmptyTopics(
  { history, profile }: Setting,
  life: MemberLife,
  { submitter }: Serving,
): void {
  /** The members that did not respond when this one last asked them for empty topics. */
  const silent = new Set<string>();
  const isNearLimit = (topicId: number): boolean => {
    const { topics } = life.replica.machine;
    const topic = topics.byId(topicId);
    const pool = topic === undefined ? null : topicPoolOf(topic.name);
    return pool !== null && 2 * topics.countIn(pool) >= topicsMaxOf(profile);
  };
  intercept(life.raft.calls, "call", (call) => (to, method, params, options) => {
    const response = call(to, method, params, options);
    if (method === "empty-topics")
      response.then(
        () => silent.delete(to),
        () => silent.add(to),
      );
    return response;
  });
  intercept(submitter, "submit", (submit) => (command, done, reserved) => {
    if (command.kind === "end-topics")
      for (const topic of command.topics.filter(({ id }) => isNearLimit(id)))
        for (const node of silent) history.losses.passedOver(node, topic);
    submit(command, done, reserved);
  });
}
