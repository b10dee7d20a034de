/**
 * Supplies a process with its `$SYS` values. A node computes them for all its worker processes, so a client
 * sees the same values on each. An edge computes its own, but fetches the storage statistics from the member
 * to which it is connected.
 */

import type { Broker } from "../../../replica/broker.js";
import { Inquiry, MY_MEMBER, type NodeLinks, roleOf } from "../../../services/overview/inquiry.js";
import { sysQuestions as questions } from "../../../services/overview/report.js";
import { throttled } from "../../../services/overview/throttled.js";
import { WorkerTally } from "../../../services/overview/worker-tally.js";
import type { SysBoardOptions, SysTopics } from "./sys-board.js";
import { type Stored, SysFigures, type SysFiguresOptions } from "./sys-topics.js";

export interface SysSourceOptions extends SysFiguresOptions {
  readonly broker: Pick<Broker, "topics">;
  readonly links: NodeLinks | undefined;
}

export function sysSourceOf(options: SysSourceOptions): Pick<SysBoardOptions, "sample" | "topics"> {
  const { broker, clock, links } = options;
  const figures = new SysFigures(options);
  const topicsOf = (counts = figures.own()): SysTopics => {
    const node = broker.topics.figures();
    return figures.topics(counts, node, node);
  };
  const alone = { sample: () => figures.sample(figures.own(false)), topics: topicsOf };
  if (links === undefined) return alone;
  const workers = new WorkerTally({ links, clock, name: "figures-sys", read: async () => figures.own() });
  // Let concurrent callers share a single in-flight query to the worker processes.
  const ofNode = throttled(clock, () => workers.addTo(figures.own()), 0);
  const storedHere = throttled(clock, async () => broker.topics.figures());
  const nodeTopics = new Inquiry<undefined, SysTopics>(links, questions.topics, async () => {
    const [counts, node] = await Promise.all([ofNode(), storedHere()]);
    return figures.topics(counts, node, node);
  });
  const stored = new Inquiry<undefined, Stored>(links, questions.stored, storedHere);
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
          return figures.topics(figures.own(), broker.topics.figures(), atMember);
        },
      };
    case "member":
      return {
        sample: () =>
          workers.isUsed ? void ofNode().then((counts) => figures.sample(counts)) : alone.sample(),
        topics: () => (workers.isUsed ? ofNode().then(topicsOf) : topicsOf()),
      };
  }
}
