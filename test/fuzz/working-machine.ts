/** Seed inputs for the fuzzer: a state machine with consumers, jobs and delayed publishes, and commands that change it. */

import { NEWEST_CLUSTER_VERSION } from "../../src/state-machine/cluster-version.ts";
import {
  ACK_OUTCOMES,
  type Command,
  type ConsumerSettings,
  ENDPOINT_STATES,
  NO_PROPERTIES,
  type PublishCommand,
  type PutConsumerCommand,
} from "../../src/state-machine/command.ts";
import { Machine } from "../../src/state-machine/machine.ts";
import { must } from "./target.ts";

export const WORK_WORDS: readonly string[] = [
  "jobs",
  "hook",
  "idle",
  "link",
  "$dead/jobs",
  "$dead/#",
  "hall",
];

/** The ids of the four consumers. They go up by two, because creating a consumer takes an id and a revision from one counter. */
const JOBS = 1;
const HOOK = 3;
const IDLE = 5;
const LINK = 7;

const BODY = { payload: Buffer.from("x"), contentType: "", properties: NO_PROPERTIES };
const MESSAGE = { ...BODY, qos: 1, retain: false, expiresAtMs: 0 } as const;
const PUBLISH: PublishCommand = {
  kind: "publish",
  topic: "a",
  messages: [MESSAGE, MESSAGE],
  autoCreate: true,
  idempotency: null,
  sessionNumber: 0,
  receipt: null,
};

function put(
  name: string,
  more: Partial<ConsumerSettings>,
  change: Partial<PutConsumerCommand> = {},
): Command {
  const limits = { maxOpen: 5, ackWaitMs: 5_000, maxAttempts: 2, backoffMs: [3_000] };
  const settings = { filters: ["a"], user: "", order: "none", destination: "", ...limits, ...more } as const;
  return {
    kind: "put-consumer",
    name,
    revision: 0,
    settings,
    seek: null,
    isPaused: null,
    redrives: false,
    ...change,
  };
}

function ack(job: number, outcome: (typeof ACK_OUTCOMES)[number]): Command {
  return { kind: "ack", consumer: JOBS, acks: [{ job, lease: 1, outcome, afterMs: null, reason: "" }] };
}

function receive(topic: string): Command {
  return { kind: "receive", consumer: LINK, topic, autoCreate: true, message: { ...MESSAGE, retain: true } };
}

function report(endpoint: (typeof ENDPOINT_STATES)[number], reason: string): Command {
  return { kind: "report-push", consumer: LINK, revision: LINK + 1, endpoint, reason };
}

function delay(key: string, delayMs: number): Command {
  return { ...PUBLISH, kind: "delay", key, delayMs, atMs: 0, expirySeconds: 1, clientId: "" };
}

const SETUP: readonly Command[] = [
  put("jobs", {}),
  put("hook", { order: "topic", destination: "{}" }),
  PUBLISH,
  put("idle", { filters: ["b/#"] }, { seek: 0 }),
  PUBLISH,
  PUBLISH,
  { kind: "claim-push", consumer: HOOK },
  { kind: "pull", consumer: IDLE, pull: 1, max: 1, waitMs: 9_000 },
  { kind: "pull", consumer: JOBS, pull: 2, max: 4, waitMs: 0 },
  ack(1, "dead"),
  { kind: "bury", consumer: JOBS, job: 1, letter: BODY },
  ack(2, "dead"),
  ack(3, "retry"),
  put("link", { destination: '{"bridge":{}}' }),
  { kind: "claim-push", consumer: LINK },
  report("linked", "5.0"),
  receive("far"),
  delay("hall", 5_000),
  delay("door", 500),
];

export const WORK_COMMANDS: readonly Command[] = [
  ...SETUP,
  ...ACK_OUTCOMES.map((outcome) => ack(4, outcome)),
  put("jobs", { order: "topic", user: "ann" }, { revision: JOBS + 1, redrives: true }),
  put("hook", {}, { revision: HOOK + 1, seek: 1, isPaused: true }),
  {
    kind: "fill",
    consumer: IDLE,
    revision: IDLE + 1,
    isRedrive: false,
    after: 0,
    through: 2,
    trimmedThrough: 1,
    jobs: [{ position: 1, topicId: 1, lane: 1, bytes: 1 }],
  },
  { kind: "bury", consumer: JOBS, job: 2, letter: BODY },
  { kind: "report-push", consumer: HOOK, revision: HOOK + 1, endpoint: "down", reason: "503" },
  ...ENDPOINT_STATES.map((endpoint) => report(endpoint, "3.1.1")),
  receive("a"),
  receive("$SYS/a"),
  put("link", { filters: [], destination: '{"bridge":{}}' }, { revision: LINK + 1 }),
  { kind: "delete-consumer", consumer: JOBS },
  { kind: "delete-topic", topic: "$dead/jobs" },
  { kind: "cancel-delay", topic: "a", key: "hall" },
];

/** Returns a state machine that has applied one log entry, which set up the consumers and jobs. */
export function workingMachine(): Machine {
  const machine = new Machine();
  const commands: Command[] = [
    { kind: "genesis", streamTag: "k3x9" },
    { kind: "adopt-behaviour", clusterVersion: NEWEST_CLUSTER_VERSION },
    { kind: "node-up", mqtt: "" },
    ...SETUP,
  ];
  const { results } = machine.apply({ origin: "1", incarnation: 1, sequence: 1, timeMs: 1_000, commands }, 1);
  must(
    results.every(({ kind }) => kind !== "failed") && machine.consumers.byNumber(JOBS)?.counts.dead === 1,
    "the state with consumers cannot be set up",
  );
  return machine;
}
