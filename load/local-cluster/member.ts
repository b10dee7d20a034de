/** One node of the cluster on this machine: its process, its log file, and its last status. */
import { createWriteStream, type WriteStream } from "node:fs";
import { Child } from "../lib/children.ts";
import { builtFile } from "../lib/paths.ts";
import type { Deed } from "./keys.ts";
import { HOST, type PlannedNode } from "./plan.ts";
import { type NodeStatus, type ProcessState, warningIn } from "./screen.ts";

/** The Raft state that one node reports. */
export interface GroupView {
  readonly role: string;
  readonly term: number;
  readonly commitIndex: number;
  readonly appliedIndex: number;
}

/** The values from `GET /metrics` that the status line shows. */
export interface Traffic {
  /** The messages received from publishers since the node started, over all protocols. */
  readonly messagesIn: number;
  readonly connections: number;
}

function numberOf(value: unknown): number {
  return typeof value === "number" || typeof value === "string" ? Number(value) : Number.NaN;
}

function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null;
}

/** Returns leader, follower, learner or "no leader", or "?" if the response does not list the node itself. */
function roleIn(answer: Readonly<Record<string, unknown>>): string {
  const own = String(answer["nodeId"]);
  const leader = answer["leaderId"];
  if (leader !== null && leader !== undefined && String(leader) === own) return "leader";
  const members: readonly unknown[] = Array.isArray(answer["members"]) ? answer["members"] : [];
  const self = members.filter(isRecord).find(({ id }) => String(id) === own);
  if (leader === null || leader === undefined) return "no leader";
  if (self === undefined) return "?";
  return self["role"] === "learner" ? "learner" : "follower";
}

/** Parses the response of `GET /cluster`. Throws if it is not JSON. */
export function parseGroup(body: string): GroupView {
  const answer: unknown = JSON.parse(body);
  const fields = isRecord(answer) ? answer : {};
  return {
    role: roleIn(fields),
    term: numberOf(fields["term"]),
    commitIndex: numberOf(fields["commitIndex"]),
    appliedIndex: numberOf(fields["appliedIndex"]),
  };
}

/** Returns the sum of a metric over all its labels, or 0 if the metric is missing. */
function sumOf(exposition: string, name: string): number {
  let sum = 0;
  for (const line of exposition.split("\n")) {
    if (!line.startsWith(name)) continue;
    const next = line[name.length];
    if (next !== " " && next !== "{") continue;
    const value = Number(line.slice(line.lastIndexOf(" ") + 1));
    if (Number.isFinite(value)) sum += value;
  }
  return sum;
}

export function parseTraffic(exposition: string): Traffic {
  return {
    messagesIn: sumOf(exposition, "jangada_messages_received_total"),
    connections: sumOf(exposition, "jangada_connections"),
  };
}

const ASK_TIMEOUT_MS = 900;
const UNKNOWN: GroupView = {
  role: "?",
  term: Number.NaN,
  commitIndex: Number.NaN,
  appliedIndex: Number.NaN,
};

interface Sample {
  readonly atMs: number;
  readonly messagesIn: number;
  readonly connections: number;
}

export class Member {
  readonly plan: PlannedNode;
  readonly #log: WriteStream;
  #child: Child | null = null;
  #process: ProcessState = "starting";
  #exitCode: number | null = null;
  #group = UNKNOWN;
  #sample: Sample | null = null;
  #perSecond = Number.NaN;
  #lastWarning = "";

  /** The node's log is written to `logFile`, which is truncated first. */
  constructor(plan: PlannedNode, logFile: string) {
    this.plan = plan;
    this.#log = createWriteStream(logFile, { flags: "w", mode: 0o600 });
  }

  /** Whether the node's process is running. */
  get isAlive(): boolean {
    return this.#child !== null && !this.#child.ended;
  }

  /** Resolves when the current process has exited. */
  get exited(): Promise<unknown> {
    return this.#child?.exited ?? Promise.resolve();
  }

  async start(): Promise<void> {
    if (this.isAlive) return;
    this.#process = "starting";
    this.#lastWarning = "";
    const args = [builtFile("jangada.js"), "serve", ...this.plan.flags];
    const child = await Child.start(process.execPath, args, { ownGroup: true });
    this.#child = child;
    child.onLine((line) => {
      this.#log.write(`${line}\n`);
      this.#lastWarning = warningIn(line) ?? this.#lastWarning;
    });
    void child.exited.then((code) => {
      this.#process = "dead";
      this.#exitCode = code;
      this.#forget();
    });
  }

  async carryOut(deed: Deed): Promise<void> {
    if (deed === "start") await this.start();
    else if (deed === "kill") this.#child?.signal("SIGKILL");
    else if (deed === "stop") await this.stop();
    else if (this.isAlive) {
      const isPaused = this.#process === "paused";
      this.#child?.signal(isPaused ? "SIGCONT" : "SIGSTOP");
      this.#process = isPaused ? "silent" : "paused";
    }
  }

  /** Stops the node with SIGTERM, and waits for it to exit. */
  async stop(): Promise<void> {
    const child = this.#child;
    if (child === null || child.ended) return;
    this.#process = "stopping";
    child.signal("SIGCONT");
    await child.stop("SIGTERM");
  }

  /** Polls the node's status. It never rejects: a node that does not respond in time is marked as silent. */
  async ask(): Promise<void> {
    if (!this.isAlive || this.#process === "paused") return this.#forget();
    try {
      const [group, metrics] = await Promise.all([
        this.#get("/cluster?consistency=local"),
        this.#get("/metrics"),
      ]);
      this.#group = parseGroup(group);
      this.#count(metrics);
      this.#becomes("up");
    } catch {
      this.#forget();
      if (this.#process === "up") this.#becomes("silent");
    }
  }

  status(): NodeStatus {
    return {
      id: this.plan.id,
      process: this.#process,
      exitCode: this.#exitCode,
      ...this.#group,
      messagesInPerSecond: this.#perSecond,
      connections: this.#sample?.connections ?? Number.NaN,
      mqtt: `${HOST}:${this.plan.mqttPort}`,
      http: `${HOST}:${this.plan.httpPort}`,
      lastWarning: this.#lastWarning,
    };
  }

  /** Updates the state after a poll, unless the node was paused, stopped or has exited in the meantime. */
  #becomes(state: ProcessState): void {
    if (this.#process === "starting" || this.#process === "up" || this.#process === "silent")
      this.#process = state;
  }

  #count(metrics: string): void {
    const now = { atMs: performance.now(), ...parseTraffic(metrics) };
    const before = this.#sample;
    if (before !== null) {
      const seconds = (now.atMs - before.atMs) / 1000;
      this.#perSecond = Math.max(0, now.messagesIn - before.messagesIn) / seconds;
    }
    this.#sample = now;
  }

  #forget(): void {
    this.#group = UNKNOWN;
    this.#sample = null;
    this.#perSecond = Number.NaN;
  }

  async #get(path: string): Promise<string> {
    const url = `http://${HOST}:${this.plan.httpPort}${path}`;
    const answer = await fetch(url, { signal: AbortSignal.timeout(ASK_TIMEOUT_MS) });
    if (!answer.ok) throw new Error(`${path} answered ${answer.status}`);
    return await answer.text();
  }
}
