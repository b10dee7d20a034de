/**
 * Pure functions that decide which views and controls to show, based on the user's permissions. The node
 * enforces the permissions.
 */
import type { Identity } from "@jangada/client";
import type { View } from "./route.ts";

export const mayManage = ({ open, admin }: Identity): boolean => open || admin;

/** Returns whether the user may see monitoring data: connections, sessions, members and statistics. */
export const mayMonitor = (identity: Identity): boolean =>
  mayManage(identity) ||
  (identity.read.includes("$SYS/#") && !identity.denied?.read.some((filter) => overlaps(filter, "$SYS/#")));

/** Returns whether the user may trace a message, at least to some client that it names. */
export const mayTrace = (identity: Identity): boolean =>
  mayMonitor(identity) || mayReadTopic(identity, "$clients/+");

export function mayView(identity: Identity, view: View): boolean {
  if (view === "alarms") return mayManage(identity);
  return !["retention", "schemas", "clients", "cluster"].includes(view) || mayMonitor(identity);
}

/**
 * Returns whether any topic matches both filters. A leading wildcard does not match a topic that starts with
 * `$` (MQTT 5.0, 4.7.2).
 */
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

/** Returns whether the filter `outer` matches every topic that `inner` matches. */
export function covers(outer: string, inner: string): boolean {
  const levels = inner.split("/");
  const isWideEnough = (level: string, at: number): boolean =>
    level === "#" || (levels[at] !== "#" && (level === "+" || level === levels[at]));
  return (
    overlaps(outer, inner) &&
    outer.split("/").every(isWideEnough) &&
    (outer.endsWith("#") || !inner.endsWith("#"))
  );
}

/** Returns whether a deny rule forbids `topic` or, if it is a filter, all of the topics that it matches. */
export const isDenied = ({ denied }: Identity, permission: "read" | "write", topic: string): boolean =>
  denied?.[permission].some((filter) => covers(filter, topic)) ?? false;

/** Returns the sentence that tells a logged-in user why `topic` is not available. */
export const remedyFor = (identity: Identity, permission: "read" | "write", topic: string): string =>
  isDenied(identity, permission, topic)
    ? "A deny rule applies."
    : "An administrator can grant you permission.";

const may = (identity: Identity, permission: "read" | "write", topic: string): boolean =>
  mayManage(identity) ||
  (identity[permission].some((filter) => overlaps(filter, topic)) && !isDenied(identity, permission, topic));

/**
 * Returns whether the user may read `topic` or, if it is a filter, at least some of the topics that it
 * matches.
 */
export const mayReadTopic = (identity: Identity, topic: string): boolean => may(identity, "read", topic);

export const mayWriteTopic = (identity: Identity, topic: string): boolean => may(identity, "write", topic);

/** Returns whether the user may read and write in the chat's first room. */
export const mayChat = (identity: Identity): boolean =>
  mayReadTopic(identity, "chat/lobby/said") && mayWriteTopic(identity, "chat/lobby/said");

/** Returns whether the user is anonymous and has no permissions, and so must log in to do anything. */
export const needsLogin = ({ open, user, read, write }: Identity): boolean =>
  !open && user === null && read.length + write.length === 0;

/**
 * Returns whether the user may read any topic over HTTP. `$SYS` topics do not count, because they are served
 * only over MQTT.
 */
export const mayFollow = (identity: Identity): boolean =>
  mayManage(identity) || identity.read.some((filter) => !filter.startsWith("$SYS/"));

/** Returns an example topic that the user may publish to, or `undefined` if there is none. */
export function topicToWrite(identity: Identity): string | undefined {
  if (mayManage(identity)) return "room/1";
  const examples = identity.write.map((filter) => (filter === "#" ? "room/1" : filter.replace(/[+#]/g, "1")));
  return examples.find((topic) => !isDenied(identity, "write", topic));
}
