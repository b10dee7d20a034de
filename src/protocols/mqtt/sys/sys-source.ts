/**
 * Supplies the values of the `$SYS` topics. A node computes them once for all its worker processes, so a
 * client sees the same values on each. An edge server, which stores no data, computes its own but fetches the
 * storage statistics from a cluster member.
 */

import type { NodeBroker } from "../../../replica/broker.ts";
import { MY_MEMBER, type NodeLinks, NodeQuery, roleOf } from "../../../replica/peers/node-query.ts";
import { sysQuestions as questions } from "../../../services/overview/base/report.ts";
import { throttled } from "../../../services/overview/base/throttled.ts";
import { WorkerTally } from "../../../services/overview/statistics/worker-tally.ts";
import type { SysBoardOptions, SysTopics } from "./sys-board.ts";
import { SysStatistics, type SysStatisticsOptions, type SysStorageStatistics } from "./sys-topics.ts";

export interface SysSourceOptions extends SysStatisticsOptions {
  readonly broker: Pick<NodeBroker, "topics">;
  readonly links: NodeLinks | undefined;
}

export function sysSourceOf(options: SysSourceOptions): Pick<SysBoardOptions, "sample" | "topics"> {
  const { broker, clock, links } = options;
  const statistics = new SysStatistics(options);
  const topicsOf = (counts = statistics.own()): SysTopics => {
    const node = broker.topics.statistics();
    return statistics.topics(counts, node, node);
  };
  const alone = { sample: () => statistics.sample(statistics.own(false)), topics: topicsOf };
  if (links === undefined) return alone;
  const workers = new WorkerTally({ links, clock, name: "figures-sys", read: async () => statistics.own() });
  // Let concurrent callers share a single in-flight query to the worker processes.
  const ofNode = throttled(clock, () => workers.addTo(statistics.own()), 0);
  const storedHere = throttled(clock, async () => broker.topics.statistics());
  const nodeTopics = new NodeQuery<undefined, SysTopics>(links, questions.topics, async () => {
    const [counts, node] = await Promise.all([ofNode(), storedHere()]);
    return statistics.topics(counts, node, node);
  });
  const stored = new NodeQuery<undefined, SysStorageStatistics>(links, questions.stored, storedHere);
  switch (roleOf(links)) {
    case "worker":
      return {
        sample: () => undefined,
        topics: async () => (await nodeTopics.at(MY_MEMBER, undefined)) ?? [],
      };
    case "edge":
      return {
        ...alone,
        topics: async () => {
          const atMember = await stored.at(MY_MEMBER, undefined);
          return statistics.topics(statistics.own(), broker.topics.statistics(), atMember);
        },
      };
    case "member":
      return {
        sample: () =>
          workers.isUsed ? void ofNode().then((counts) => statistics.sample(counts)) : alone.sample(),
        topics: () => (workers.isUsed ? ofNode().then(topicsOf) : topicsOf()),
      };
  }
}
