/** The scenarios in which one user sends the most expensive form of each kind of command. */
import { loginHeader } from "../../lib/accounts.ts";
import type { Cluster } from "../../lib/cluster.ts";
import { BATCH_BODY, JSON_BODY, type Pulled } from "../../lib/consumer-api.ts";
import type { Request } from "../../lib/http-client.ts";
import { noise } from "../../lib/noise.ts";
import { openSse } from "../../lib/sse-stream.ts";
import { delay, inParallel, waitUntil } from "../../lib/support.ts";
import { messageOf } from "../harness/campaign.ts";
import { PATIENCE_MS } from "./neighbour.ts";
import { PRIVILEGED, User } from "./user.ts";

export interface Scene {
  readonly cluster: Cluster;
  /** The user who floods the cluster. This user may read and write under `greedy/`. */
  readonly greedy: User;
  /** Sends a request as the administrator. Rejects if it is refused. */
  manage(method: Request[0], path: string, json?: object): Promise<void>;
}

export interface Try {
  /** The kinds of command that the scenario causes. */
  readonly kinds: readonly string[];
  run(scene: Scene): Promise<void>;
}

/** The commands that an ordinary user can neither cause nor make larger. A test checks that `TRIES` covers all other commands. */
export const OUT_OF_REACH: readonly string[] = [
  ...[
    "genesis",
    "tick",
    "correct-dates",
    "count-downtime",
    "adopt-behaviour",
    "node-up",
    "admit-edge",
    "end-topics",
    "evict-topics",
    "measure-budgets",
    "restart-silences",
  ],
  ...["change-access", "create-topic", "update-topic", "delete-topic", "set-retention", "remove-retention"],
  ...["put-consumer", "delete-consumer", "steer-job", "announce-clients", "displace-session"],
  ...["mute-alarm", "forget-topic", "erase-letters", "set-share", "change-schemas"],
  ...["put-group", "delete-group", "steer-group", "redrive-refused", "discard-refused", "mark-refusals"],
  // Only the leader reads the backlog of a shared subscription, and writes its dead letters.
  ...["fill-group", "fill-group-letters", "bury-group"],
  // Only an administrator, or the back end that an issuer names, can revoke tokens.
  ...["revoke-tokens", "restore-tokens", "revoke-certificates"],
  // A renewed token replaces the identity of its connection, and stores nothing else.
  "reauthenticate",
  // Only an issuer decides what its tokens show, and the cluster keeps at most eight observations of each issuer.
  "observe-token",
  // Only the leader reports that a backlog is full.
  "mark-backlog",
  // These commands belong to webhooks and bridges, which only an administrator can set up.
  ...["claim-push", "report-push", "receive"],
];

const LARGE = noise(1_000_000);
const DOCUMENT = JSON.stringify({ text: LARGE });
const DUE_SECONDS = 45;

function publish(topic: string, payload: string, query = "", headers = {}): Request {
  return ["POST", `/topic/messages?topic=${topic}${query}`, payload, headers];
}

function patch(topic: string, n: number): Request {
  return ["PATCH", `/topic/retained?topic=${topic}`, JSON.stringify({ n })];
}

function transaction(writeOf: (nth: number) => object): Request {
  const writes = Array.from({ length: 1_000 }, (_, nth) => writeOf(nth));
  return ["POST", "/transactions", JSON.stringify({ publish: writes }), JSON_BODY];
}

/** While one member is down, the others accept JSON patches whose results are larger than that member's memory and disk. */
async function missPatches({ cluster, greedy }: Scene): Promise<void> {
  await greedy.ask(...publish("greedy/document", DOCUMENT, "&retain=true"));
  const follower = await cluster.follower();
  await follower.kill();
  await inParallel(450, 4, async (nth) => {
    // A publish must succeed again once retention has freed the space.
    const isTaken = async (): Promise<boolean> =>
      (await greedy.ask(...patch("greedy/document", nth))).code === "ok";
    if (!(await waitUntil(isTaken, PATIENCE_MS, 200))) throw new Error("a patch was refused for too long");
  });
  await follower.start(2 * PATIENCE_MS);
}

async function fillBeforeDue({ cluster, greedy, manage }: Scene): Promise<void> {
  await manage("PUT", "/retention?filter=greedy/%23", { ageMs: 3_600_000, bytes: 2 ** 30 });
  // Create this topic now, because the user can create no more topics after reaching the memory quota.
  await greedy.ask(...publish("greedy/filler", "x"));
  const dueMs = Date.now() + 1_000 * DUE_SECONDS;
  const at = new Date(dueMs).toISOString();
  await greedy.flood(70, () => publish("greedy/due", LARGE, `&at=${at}`), 4);
  while ((greedy.answers.get("disk_full") ?? 0) < 100 && Date.now() < dueMs && cluster.running.length > 0)
    await greedy.flood(12, () => publish("greedy/filler", LARGE), 4);
  if (!greedy.answers.has("disk_full")) throw new Error("the user still had room when the delays were due");
  await delay(Math.max(0, dueMs - Date.now()) + 10_000);
}

async function leaveWills({ cluster, greedy }: Scene): Promise<void> {
  const payload = noise(60_000);
  await inParallel(3_000, 48, async (nth) => {
    const will = { topic: `greedy/will/${nth}`, payload, qos: 1 } as const;
    const client = await greedy.connect(`will-${nth}`, { will });
    if (nth % 10 === 0) client?.breakOff();
  });
  // Kill a follower, so that the wills of all its clients become due at once.
  const follower = await cluster.follower();
  await follower.kill();
  await delay(10_000);
  await follower.start(PATIENCE_MS);
}

async function subscribeMuch({ greedy }: Scene): Promise<void> {
  await inParallel(40, 4, async (nth) => {
    const client = await greedy.connect(`subscriber-${nth}`);
    const share = nth % 2 === 0 ? "" : `$share/s${nth}/`;
    const filters = Array.from(
      { length: 40_000 },
      (_, at) => `${share}greedy/${nth}/${at}/${"a/".repeat(25)}#`,
    );
    await Promise.race([client?.subscribe(filters, 1), waitUntil(() => !client?.isOpen, 20_000)]);
    client?.unsubscribe(filters.slice(0, 10_000));
    client?.disconnect();
  });
}

/** Publishes to a topic with 2,000 shared subscriptions, each of which has to track every message separately. */
async function feedShares({ greedy }: Scene): Promise<void> {
  const member = await greedy.connect("member");
  const filters = Array.from({ length: 2_000 }, (_, nth) => `$share/s${nth}/greedy/shared`);
  await member?.subscribe(filters, 2);
  const publisher = await greedy.connect("publisher");
  for (let nth = 0; nth < 100; nth += 1) publisher?.publish("greedy/shared", "x", 2);
  await delay(3_000);
  member?.breakOff();
  await greedy.flood(6, () => publish("greedy/shared", "x\n".repeat(10_000), "&qos=1", BATCH_BODY));
}

async function holdPresences({ greedy }: Scene): Promise<void> {
  const [name, info] = ["n".repeat(900), "%22".repeat(1_000)];
  const handlers = { onEvent: () => undefined, onClose: () => undefined };
  await inParallel(10_000, 48, async (nth) => {
    const path = `/stream?presence=greedy/${nth}/${name}&info=${info}&grace=${nth % 2 === 0 ? 86_400 : 1}`;
    const stream = await openSse(greedy.address("http"), path, null, handlers).catch(
      (error) => void greedy.count(messageOf(error).replace(path, "")),
    );
    if (stream !== undefined) greedy.count("ok");
    stream?.close();
  });
}

async function buryJobs({ greedy, manage }: Scene): Promise<void> {
  for (const order of ["none", "topic"])
    await manage("PUT", `/consumers/${order}`, {
      filters: ["greedy/#"],
      workers: ["greedy"],
      order,
      maxOpen: 10_000,
    });
  await greedy.flood(40, (nth) => publish(`greedy/large/${nth}`, LARGE), 4);
  await greedy.flood(10, (nth) => publish(`greedy/small/${nth}`, "x\n".repeat(10_000), "", BATCH_BODY));
  await inParallel(120, 24, async (nth) => {
    const path = `/consumers/${nth % 2 === 0 ? "none" : "topic"}`;
    const { code, body } = await greedy.ask("POST", `${path}/pull?max=1000&wait=1`);
    if (code !== "ok") return;
    const reason = noise(500);
    const outcomes = (JSON.parse(body) as Pulled).messages.map(({ receipt }) => ({ receipt, reason }));
    await greedy.ask(
      "POST",
      `${path}/ack`,
      JSON.stringify({ [nth % 3 ? "dead" : "retry"]: outcomes }),
      JSON_BODY,
    );
  });
}

/** Raises and clears many alarms. An administrator sets the rules, but the user creates the topics and values that trigger them. */
async function raiseAlarms({ greedy, manage }: Scene): Promise<void> {
  const topics = (nth: number): Request =>
    transaction((at) => ({ topic: `greedy/${nth}/${at}/${"aaaaaaa/".repeat(110)}`, payload: "1" }));
  await greedy.flood(1, topics);
  await manage("PUT", "/alarms/high", { filter: "greedy/#", when: "> 0" });
  await manage("PUT", "/alarms/quiet", { filter: "greedy/#", silent: "10s" });
  await greedy.flood(100, (nth) => publish(`greedy/${nth}`, "1\n0\n".repeat(5_000), "", BATCH_BODY));
  await greedy.fill(30, (nth) => topics(1 + nth));
  // All topics fall silent together, and then all alarms of one rule are cleared at once.
  await delay(25_000);
  await manage("DELETE", "/alarms/high");
}

function logOutOften({ greedy }: Scene): Promise<void> {
  return inParallel(1_000, 48, async () => {
    const { host, port, login } = greedy.address("http");
    const post = (path: string, headers: Record<string, string>): Promise<Response> =>
      fetch(`http://${host}:${port}${path}`, { method: "POST", headers });
    const loggedIn = await post("/login", loginHeader(login));
    await loggedIn.text();
    const { ok, status } = await post("/logout", {
      cookie: loggedIn.headers.get("set-cookie")?.split(";")[0] ?? "",
    });
    greedy.count(loggedIn.ok && ok ? "ok" : String(status));
  });
}

export const TRIES = {
  retained: {
    kinds: ["publish"],
    run: ({ greedy }) => greedy.flood(400, (nth) => publish(`greedy/${nth}`, LARGE, "&retain=true")),
  },
  batches: {
    kinds: ["publish"],
    run({ greedy }) {
      // The property is stored again with every line of the batch, which multiplies its size.
      const headers = { ...BATCH_BODY, "jangada-user-property": `p=${"x".repeat(1_600)}` };
      return greedy.flood(100, () => publish("greedy/batch", "x\n".repeat(10_000), "", headers));
    },
  },
  imports: {
    kinds: ["import"],
    run: ({ greedy }) =>
      greedy.flood(400, (nth) => {
        const readings = [{ time: Date.UTC(2020, 0) + nth, value: LARGE }];
        return ["POST", "/topic/imported?topic=greedy/old", JSON.stringify({ readings }), JSON_BODY];
      }),
  },
  topics: {
    kinds: ["transaction"],
    run: ({ greedy }) =>
      greedy.fill(50, (nth) =>
        transaction((at) => ({
          topic: `greedy/${nth}/${at}/${"aaaaaaa/".repeat(120)}`,
          payload: "x",
          retain: true,
        })),
      ),
  },
  patches: {
    kinds: ["transaction"],
    async run({ greedy }) {
      await greedy.ask(...publish("greedy/document", DOCUMENT, "&retain=true"));
      await greedy.flood(1_200, (nth) => patch("greedy/document", nth), 400);
    },
  },
  "missed-patches": { kinds: ["transaction"], run: missPatches },
  "delays-with-grants": {
    kinds: ["transaction", "delay"],
    run: ({ cluster, greedy }) =>
      new User(cluster, PRIVILEGED, greedy.answers).fill(40, () =>
        transaction(() => ({ topic: `${PRIVILEGED}/later`, payload: "x", delay: "1h" })),
      ),
  },
  "large-delays": {
    kinds: ["delay", "cancel-delay"],
    async run({ greedy }) {
      await greedy.flood(300, (nth) => publish("greedy/later", LARGE, `&delay=1h&key=${nth}`));
      await greedy.flood(150, (nth) => ["DELETE", `/delayed?topic=greedy/later&key=${2 * nth}`]);
    },
  },
  "due-on-full-disk": {
    kinds: ["delay"],
    run: fillBeforeDue,
  },
  schedules: {
    kinds: ["recur"],
    async run({ greedy }) {
      await greedy.flood(60, (nth) => publish("greedy/often", LARGE, `&every=1s&key=${nth}`), 4);
      await delay(20_000);
    },
  },
  wills: { kinds: ["open-session", "close-session", "node-down"], run: leaveWills },
  subscriptions: { kinds: ["subscribe", "unsubscribe"], run: subscribeMuch },
  shares: { kinds: ["publish", "release", "progress"], run: feedShares },
  presences: { kinds: ["hold-presence", "release-presence", "end-presence"], run: holdPresences },
  replies: {
    kinds: ["reply"],
    run: ({ greedy }) => greedy.flood(400, (nth) => publish(`$reply/${nth}`, LARGE)),
  },
  jobs: { kinds: ["pull", "ack", "fill", "fill-lanes", "bury"], run: buryJobs },
  alarms: { kinds: ["set-alarm", "watch-topics", "remove-alarm"], run: raiseAlarms },
  logouts: { kinds: ["log-out"], run: logOutOften },
} as const satisfies Record<string, Try>;
