/** Ways in which users name the topics of their meters, jobs and orders. */
import { createHash } from "node:crypto";

export type Kind = "meters" | "jobs" | "orders";
export type Naming = (kind: Kind, number: number) => string;

const LAST_LEVELS = { meters: "reading", jobs: "progress", orders: "status" };

export function idOf(kind: Kind, number: number): string {
  return createHash("md5").update(`${kind}${number}`).digest("hex");
}

/** The namings in which the levels of a name tell the three kinds apart. */
export const NAMINGS: Readonly<Record<string, Naming>> = {
  "a first level for each kind": (kind, n) => `${kind}/${n}/status`,
  "one common root": (kind, n) => `acme/lisbon/${kind}/${idOf(kind, n)}`,
  "ids at the first level": (kind, n) => `${idOf(kind, n)}/${LAST_LEVELS[kind]}`,
  "ids at the first level beside named meters": (kind, n) =>
    kind === "meters" ? `meters/${n}` : `${idOf(kind, n)}/${LAST_LEVELS[kind]}`,
  "two levels of ids": (kind, n) => `${kind}/${idOf(kind, n >> 1)}/${idOf(kind, n)}`,
};
