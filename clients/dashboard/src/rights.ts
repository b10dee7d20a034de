/** Which parts of a page are of use to a login. The node makes the decisions. Pure. */
import type { Identity } from "@jangada/client";
import type { View } from "./route.js";

export const mayManage = ({ open, admin }: Identity): boolean => open || admin;

/** Connections, sessions, members and figures. */
export const mayMonitor = (identity: Identity): boolean =>
  mayManage(identity) || identity.read.includes("$SYS/#");

export const mayView = (identity: Identity, view: View): boolean =>
  (view !== "clients" && view !== "cluster") || mayMonitor(identity);

/** Whether some topic matches both. A wildcard at the start does not match a name with `$` (MQTT 5.0, 4.7.2). */
export function overlaps(one: string, other: string): boolean {
  if (one.startsWith("$") !== other.startsWith("$")) return false;
  const ours = one.split("/");
  const theirs = other.split("/");
  for (let at = 0; at < Math.max(ours.length, theirs.length); at += 1) {
    const our = ours[at];
    const their = theirs[at];
    if (our === "#" || their === "#") return true;
    if (our === undefined || their === undefined) return false;
    if (our !== their && our !== "+" && their !== "+") return false;
  }
  return true;
}

/** For a filter: whether the login may read a part of it. */
export const mayReadTopic = (identity: Identity, topic: string): boolean =>
  mayManage(identity) || identity.read.some((filter) => overlaps(filter, topic));

export const mayWriteTopic = (identity: Identity, topic: string): boolean =>
  mayManage(identity) || identity.write.some((filter) => overlaps(filter, topic));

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
