/**
 * Lists only the topics that a client may read. Pages are filled after filtering, so neither their size nor
 * their cursors reveal other topics.
 */
import type { Permissions } from "../../../base/access/permissions.js";
import { stemsOf } from "../../../base/topic-names/topic-name.js";
import type { NodeBroker, TopicView } from "../../../replica/broker.js";

const TOPICS_PER_STEP = 256;
const SHARED_SUBSCRIPTION_PREFIX = /^\$share\/[^/]*\//;

/**
 * Returns whether a monitoring route may show a topic name, filter or shared subscription to a client. The
 * client must have permission to read every topic that the name matches; see `maySeeGroup` for the exception.
 */
export function mayName(permissions: Permissions, name: string): boolean {
  const filter = name.replace(SHARED_SUBSCRIPTION_PREFIX, "");
  return filter === name ? permissions.mayRead(name) : maySeeGroup(permissions, filter);
}

/**
 * Returns whether a monitoring route may show the shared subscriptions with this filter. A deny rule on only some
 * of its topics does not hide them, so what is shown of a shared subscription must not name its topics.
 */
export function maySeeGroup(permissions: Permissions, filter: string): boolean {
  return permissions.hasReadGrant(filter) && !permissions.hides(filter);
}

/**
 * Returns one page of the topics that a client may read. It scans only the prefixes of the client's read
 * permissions, so a device that reads its own topics does not scan those of the whole fleet.
 */
export function readableTopics(
  broker: Pick<NodeBroker, "topics">,
  permissions: Permissions,
  {
    prefix,
    after,
    limit,
  }: { readonly prefix: string; readonly after: string | null; readonly limit: number },
): readonly TopicView[] {
  if (permissions.isAdmin) return broker.topics.page(prefix, after, limit);
  const found: TopicView[] = [];
  for (const stem of stemsOf(permissions.read, prefix)) {
    let last: string | null | undefined = after;
    while (last !== undefined && found.length < limit) {
      const step = broker.topics.page(stem, last, TOPICS_PER_STEP);
      found.push(...step.filter(({ name }) => permissions.mayRead(name)));
      last = step.at(TOPICS_PER_STEP - 1)?.name;
    }
  }
  return found.slice(0, limit);
}
