/** Lists only the topics that a client may read. Full pages and their cursors tell nothing of the others. */
import type { Rights } from "../../../base/access/rights.js";
import { stemsOf } from "../../../base/topic-names/topic-name.js";
import type { Broker, TopicView } from "../../../replica/broker.js";

const TOPICS_PER_STEP = 256;
const SHARE = /^\$share\/[^/]*\//;

/** The rule of all routes that monitor: a topic, a filter or a share is named only to a login that may read all of it. */
export function mayName(rights: Rights, name: string): boolean {
  return rights.mayRead(name.replace(SHARE, ""));
}

/** As `Management.topics`. A device that may read its own topics does not pay for those of the fleet. */
export function readableTopics(
  broker: Pick<Broker, "topics">,
  rights: Rights,
  {
    prefix,
    after,
    limit,
  }: { readonly prefix: string; readonly after: string | null; readonly limit: number },
): readonly TopicView[] {
  if (rights.isAdmin) return broker.topics.page(prefix, after, limit);
  const found: TopicView[] = [];
  for (const stem of stemsOf(rights.read, prefix)) {
    let last: string | null | undefined = after;
    while (last !== undefined && found.length < limit) {
      const step = broker.topics.page(stem, last, TOPICS_PER_STEP);
      found.push(...step.filter(({ name }) => rights.mayRead(name)));
      last = step.at(TOPICS_PER_STEP - 1)?.name;
    }
  }
  return found.slice(0, limit);
}
