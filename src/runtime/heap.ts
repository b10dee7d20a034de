/** Tunes V8's garbage collector while a crowd of connections makes the memory grow for good, so that its pauses spare the other clients. */
import { setFlagsFromString } from "node:v8";

export type Crowd = "plain" | "tls";

const V8_DEFAULTS =
  "--heap-growing-percent=0 --minor-gc-task-trigger=80 --parallel-scavenge --incremental-marking-task";
/** A full collection would free nothing, so the heap grows by the most that V8 would choose itself. */
const FOR_PLAIN = "--heap-growing-percent=300";
/**
 * V8 counts 50 KiB outside the heap for each TLS connection. After 64 MiB of them it collects in a hurry, in long steps over about
 * 200 ms. With 80% a collection begins before that, and the helper thread does the marking. Young objects are collected early and on this
 * thread alone: nearly all of them survive, and a helper that has no core makes the pause longer.
 */
const FOR_TLS =
  "--heap-growing-percent=80 --minor-gc-task-trigger=15 --no-parallel-scavenge --no-incremental-marking-task";

/** By the line in which they wait, because a process may run several nodes. */
const crowds = new Map<object, Crowd>();

export function crowdArrives(line: object, crowd: Crowd): void {
  if (crowds.has(line)) return;
  crowds.set(line, crowd);
  tune();
}

export function crowdIsIn(line: object): void {
  if (crowds.delete(line)) tune();
}

function tune(): void {
  setFlagsFromString(V8_DEFAULTS);
  if (crowds.size > 0) setFlagsFromString([...crowds.values()].includes("tls") ? FOR_TLS : FOR_PLAIN);
}
