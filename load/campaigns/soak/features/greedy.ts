/** A greedy user floods one feature after another, reusing the same names. A second user at the same process must still be served. */
import type { ClusterNode } from "../../../lib/cluster-node.ts";
import { BATCH_BODY, JSON_BODY } from "../../../lib/consumer-api.ts";
import { askOnce } from "../../../lib/http-client.ts";
import { openSse } from "../../../lib/sse-stream.ts";
import { isSuccess } from "../../harness/publishers.ts";
import type { Feature, Request, Stage } from "../stage.ts";

const MODEST = "modest";
const DOCUMENT = "/topic/retained?topic=greedy/document";
/** Matches the errors for a limit that all users share. A fault excuses only one of them: a timeout in the queue for costly requests. */
const NO_ROOM = /"code":"(overloaded|memory_full|\w+_full|too_many_\w+)"/;
const NO_TURN = "costly requests";

const times = <Item>(length: number, make: (nth: number) => Item): Item[] =>
  Array.from({ length }, (_, nth) => make(nth));

function transaction(writeOf: (nth: number) => object): Request {
  return ["POST", "/transactions", JSON.stringify({ publish: times(100, writeOf) }), JSON_BODY];
}

const REQUESTS: readonly (readonly Request[])[] = [
  // These patches together copy more data than one log entry is allowed to.
  times(160, (n) => ["PATCH", DOCUMENT, JSON.stringify({ n })]),
  times(10, () => transaction((nth) => ({ topic: `greedy/value/${nth}`, payload: "x", retain: true }))),
  times(10, () =>
    transaction((nth) => ({ topic: "greedy/later", payload: "x", delay: "5s", key: `${nth}` })),
  ),
  times(10, () => ["POST", "/topic/messages?topic=greedy/batch", "x\n".repeat(1_000), BATCH_BODY]),
  times(50, (nth) => ["POST", `/topic/requests?topic=greedy/calls&timeout=1`, String(nth)]),
  times(50, () => ["POST", "/consumers/greedy/pull?max=100&wait=1"]),
];

export async function begin(stage: Stage): Promise<Feature> {
  // Give the greedy user's topics their own size limit, so that their messages do not evict those of the other features.
  await stage.manage("PUT", "/retention?filter=greedy/%23", { last: 10, bytes: "1MiB" });
  await stage.manage("PUT", "/consumers/greedy", { filters: ["greedy/idle"], as: stage.login.name });
  await stage.ask(["PATCH", DOCUMENT, JSON.stringify({ text: "x".repeat(60_000) })]);
  const login = await stage.addUser(MODEST);
  await stage.grant(MODEST, ["read", "write"], `${MODEST}/#`);
  const floods: readonly ((node: ClusterNode) => Promise<unknown>)[] = [
    ...REQUESTS.map(
      (requests) => (node: ClusterNode) =>
        Promise.allSettled(requests.map((it) => askOnce(stage.http(node), ...it))),
    ),
    (node) => Promise.all(times(10, (nth) => subscribeMuch(stage, node, nth))),
    (node) => Promise.allSettled(times(50, (nth) => appear(stage, node, nth))),
  ];
  const work = { floods: 0, "patches of a modest user": 0 };
  stage.repeat(5_000, async (number) => {
    const node = stage.anyNode();
    const flooded = floods[number % floods.length]?.(node);
    const request: Request = ["PATCH", `/topic/retained?topic=${MODEST}/state`, JSON.stringify({ number })];
    for (const answer of await Promise.all(times(5, () => stage.tryAt({ ...node.http, login }, request)))) {
      if (isSuccess(answer)) work["patches of a modest user"] += 1;
      else if (NO_ROOM.test(answer.body) && !answer.body.includes(NO_TURN))
        stage.report("wrong_answer", `node ${node.id} refuses a modest user: ${answer.body}`);
    }
    await flooded;
    work.floods += 1;
  });
  return { work: () => work };
}

async function subscribeMuch(stage: Stage, node: ClusterNode, nth: number): Promise<void> {
  const will = { topic: "greedy/gone", payload: "x".repeat(10_000), qos: 1 } as const;
  const client = await stage.connect(node, { clientId: `greedy-${nth}`, will });
  void client?.subscribe(
    times(100, (at) => `${at % 2 === 0 ? "" : "$share/greedy/"}greedy/${at}/#`),
    1,
  );
  await stage.subscribe(client, "greedy/last", 1);
  client?.breakOff();
}

async function appear(stage: Stage, node: ClusterNode, nth: number): Promise<void> {
  const handlers = { onEvent: () => undefined, onClose: () => undefined };
  (await openSse(stage.http(node), `/stream?presence=greedy/online/${nth}&grace=1`, null, handlers)).close();
}
