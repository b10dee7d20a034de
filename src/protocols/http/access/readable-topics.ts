/**
 * Lists only the topics that a client may read. Pages are filled after filtering, so neither their size nor
 * their cursors reveal other topics.
 */
import type { Permissions } from "../../../base/access/permissions.ts";
import type { NodeBroker, TopicView } from "../../../replica/broker.ts";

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
 * Returns one page of the topics that a client may read. It searches by the filters of the client's read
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
  for (const step of broker.topics.steps({ filters: permissions.read, prefix, after, limit })) {
    for (const { name } of step) {
      const topic = permissions.mayRead(name) ? broker.topics.get(name) : undefined;
      if (topic !== undefined && found.push(topic) >= limit) return found;
    }
  }
  return found;
}
