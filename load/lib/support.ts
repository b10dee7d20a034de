/** Helpers that every load program needs: temporary directories, polling, free ports, a deadline and seeded random numbers. */
import { randomInt } from "node:crypto";
import { mkdtempSync, rmSync, statfsSync } from "node:fs";
import { connect, createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";

const directories = new Set<string>();
let hooked = false;

/** A new directory that is removed when the process ends. */
export function temporaryDirectory(purpose: string): string {
  if (!hooked) {
    hooked = true;
    process.once("exit", () => {
      for (const directory of directories) removeDirectory(directory);
    });
  }
  const directory = mkdtempSync(join(tmpdir(), `jangada-${purpose}-`));
  directories.add(directory);
  return directory;
}

/** The file system type that statfs reports for tmpfs on Linux. */
const TMPFS = 0x01021994;

/** Whether temporary directories are on tmpfs, where a sync is free and makes nothing durable. */
export function temporaryIsMemory(): boolean {
  return statfsSync(tmpdir()).type === TMPFS;
}

export function removeDirectory(directory: string): void {
  directories.delete(directory);
  rmSync(directory, { recursive: true, force: true });
}

/** Keeps a temporary directory after the process ends, so that a failure can be investigated. */
export function keepDirectory(directory: string): void {
  directories.delete(directory);
}

export function delay(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

/** Whether a node or its load balancer takes traffic. */
export async function isReady(url: string): Promise<boolean> {
  return (await fetch(`${url}/readyz`).catch(() => null))?.ok === true;
}

/** Polls `condition` every `periodMs` until it is true. Resolves with false after `timeoutMs`. */
export async function waitUntil(
  condition: () => boolean | Promise<boolean>,
  timeoutMs: number,
  periodMs = 20,
): Promise<boolean> {
  const end = performance.now() + timeoutMs;
  while (!(await condition())) {
    if (performance.now() >= end) return false;
    await delay(periodMs);
  }
  return true;
}

/** The range of ports to use. It lies below the ports that systems give to outgoing connections (from 32768 on Linux, 49152 elsewhere). */
const PORTS = { first: 12_000, blocks: 200, perBlock: 100, tries: 1_000 } as const;
/** The unused ports of this process's block. A listener on a block's first port reserves it against other processes. */
let ownPorts: number[] = [];

/** Listens on a port. Resolves with `null` if the port is taken. */
function listenOn(port: number): Promise<Server | null> {
  return new Promise((resolve) => {
    const server = createServer().once("error", () => resolve(null));
    server.listen(port, "127.0.0.1", () => resolve(server));
  });
}

async function isFree(port: number): Promise<boolean> {
  const probe = await listenOn(port);
  if (probe !== null) await new Promise((closed) => probe.close(closed));
  return probe !== null;
}

async function claimBlock(): Promise<void> {
  const first = PORTS.first + PORTS.perBlock * randomInt(PORTS.blocks);
  const claim = await listenOn(first);
  if (claim === null) return;
  claim.unref();
  ownPorts = Array.from({ length: PORTS.perBlock - 1 }, (_, index) => first + 1 + index);
}

/**
 * Reserves `count` successive free ports of 127.0.0.1, and resolves with the first. No outgoing connection and no other
 * caller, in any process, gets these ports, so they stay free while their program is down.
 */
export async function freePort(count = 1): Promise<number> {
  for (let tries = 0; tries < PORTS.tries; tries += 1) {
    const ports = ownPorts.splice(0, count);
    if (ports.length < count) await claimBlock();
    else if ((await Promise.all(ports.map(isFree))).every(Boolean)) return Math.min(...ports);
  }
  throw new Error("found no free port");
}

/** Returns whether a server accepts connections on this port. */
export function accepts(port: number, host = "127.0.0.1"): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ port, host });
    const answer = (yes: boolean): void => {
      socket.destroy();
      resolve(yes);
    };
    socket.once("connect", () => answer(true));
    socket.once("error", () => answer(false));
  });
}

/** Exits with code 1 if the program is still running after `ms`, so that no run hangs for ever. */
export function setDeadline(ms: number, what: string): NodeJS.Timeout {
  return setTimeout(() => {
    console.error(`${what}: not done after ${Math.round(ms / 1000)} s, given up`);
    process.exit(1);
  }, ms).unref();
}

/** Runs a program's main function, and exits with its result. An error is printed as one line, with exit code 1. */
export function runMain(main: () => Promise<number>): void {
  main().then(
    (code) => process.exit(code),
    (error: unknown) => {
      console.error(error instanceof Error ? error.message : String(error));
      process.exit(1);
    },
  );
}

/** Returns a seeded generator of numbers in [0, 1) (mulberry32). */
export function seededRandom(seed: number): () => number {
  let state = seed >>> 0;
  return () => {
    state = (state + 0x6d2b79f5) >>> 0;
    let mixed = Math.imul(state ^ (state >>> 15), state | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32;
  };
}

/** Runs `task` for 0 to `count - 1`, `width` at a time. */
export async function inParallel(
  count: number,
  width: number,
  task: (at: number) => Promise<void>,
): Promise<void> {
  let next = 0;
  const lane = async (): Promise<void> => {
    while (next < count) {
      const at = next;
      next += 1;
      await task(at);
    }
  };
  await Promise.all(Array.from({ length: Math.min(width, count) }, lane));
}

/** Groups things by their key, in the order in which the keys first occur. */
export function groupBy<Thing, Key>(
  things: readonly Thing[],
  keyOf: (thing: Thing) => Key,
): ReadonlyMap<Key, readonly Thing[]> {
  const groups = new Map<Key, Thing[]>();
  for (const thing of things) {
    const key = keyOf(thing);
    groups.getOrInsert(key, []).push(thing);
  }
  return groups;
}
