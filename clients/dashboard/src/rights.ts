/** Which parts of a page are of use to a login. The node makes the decisions. Pure. */
import type { Identity } from "@jangada/client";
import type { View } from "./route.js";

export const mayManage = ({ open, admin }: Identity): boolean => open || admin;

/** Connections, sessions, members and figures. */
export const mayMonitor = (identity: Identity): boolean =>
  mayManage(identity) || identity.read.includes("$SYS/#");

export const mayView = (identity: Identity, view: View): boolean =>
  (view !== "clients" && view !== "cluster") || mayMonitor(identity);

/** A wildcard in the first level matches no topic that begins with `$` (MQTT 5.0, 4.7.2). */
function matches(filter: string, topic: string): boolean {
  if (topic.startsWith("$") && /^[+#]/.test(filter)) return false;
  const [wanted, levels] = [filter.split("/"), topic.split("/")];
  const isOpenEnded = wanted.at(-1) === "#";
  if (isOpenEnded) wanted.pop();
  const fits = isOpenEnded ? levels.length >= wanted.length : levels.length === wanted.length;
  return fits && wanted.every((level, at) => level === "+" || level === levels[at]);
}

export const mayReadTopic = (identity: Identity, topic: string): boolean =>
  mayManage(identity) || identity.read.some((filter) => matches(filter, topic));

export const mayWriteTopic = (identity: Identity, topic: string): boolean =>
  mayManage(identity) || identity.write.some((filter) => matches(filter, topic));

/** A visitor without a public grant can only log in. */
export const needsLogin = ({ open, user, read, write }: Identity): boolean =>
  !open && user === null && read.length + write.length === 0;

/** Whether an event stream has anything for the login: `$SYS` is served over MQTT only. */
export const mayFollow = (identity: Identity): boolean =>
  mayManage(identity) || identity.read.some((filter) => !filter.startsWith("$SYS/"));

/** A topic for the form that the login may write; `undefined` if there is none. */
export function topicToWrite(identity: Identity): string | undefined {
  if (mayManage(identity) || identity.write.includes("#")) return "room/1";
  return identity.write[0]?.replace(/[+#]/g, "1");
}
