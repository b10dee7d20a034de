/** Which parts of a page are of use to a login. The node makes the decisions. Pure. */
import type { Identity } from "@jangada/client";

export const mayManage = ({ open, admin }: Identity): boolean => open || admin;

/** Connections, sessions, members and figures. */
export const mayMonitor = (identity: Identity): boolean =>
  mayManage(identity) || identity.read.includes("$SYS/#");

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
