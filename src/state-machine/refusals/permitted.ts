/** Tells a permitted publish, which becomes a dead letter if it cannot be stored, from a forbidden one. */
import type { Permissions } from "../../base/access/permissions.ts";
import { isReplyTopic, isTopicName } from "../../base/topic-names/topic-name.ts";
import { writesAnything } from "../requests/repliers.ts";

/** No grant can name an invalid topic such as `$aws/x`, so a publish to one is permitted to whoever may write any. */
export function isPermitted(permissions: Permissions, topic: string, clientId?: string): boolean {
  if (permissions.mayWrite(topic, clientId)) return true;
  return !isTopicName(topic) && !isReplyTopic(topic) && writesAnything(permissions);
}
