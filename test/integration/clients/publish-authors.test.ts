/** Tests that a call is sent only as the user that it began with, and the views of `client.as`. */
import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished, vi } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { announceLoginChange } from "../../../clients/js/src/tabs/login-changes.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { until } from "../../support/until.ts";
import {
  connectTo,
  direct,
  freshJwt,
  never,
  numbers,
  outcomeOf,
  refuseConnection,
  slowFirst,
  textsAt,
} from "./controlled-network.ts";

let node: TestNode;
let topic = "";
let tests = 0;
beforeAll(async () => {
  node = await startTestNode();
});
beforeEach(() => {
  tests += 1;
  topic = `authors/${tests}`;
});
afterAll(() => node.close());

const texts = (): Promise<string[]> => textsAt(node.url, topic);
const ANA = freshJwt({ sub: "ana" });
const BIA = freshJwt({ sub: "bia" });

const CALLS: [string, (client: Jangada) => Promise<unknown>][] = [
  ["publish", (client) => client.publish(topic, 0)],
  ["an unordered publish", (client) => client.publish(topic, 0, { ordered: false })],
  ["publishBatch", (client) => client.publishBatch(topic, [0])],
  ["patch", (client) => client.patch(topic, { n: 0 })],
  ["update", (client) => client.update(topic, () => 0)],
  ["transaction", (client) => client.transaction({ publish: [{ topic, payload: 0 }] })],
  ["request", (client) => client.request(topic, 0)],
  ["a management call", (client) => client.topics.create(topic)],
];

it.each(CALLS)(
  "%s keeps its token, and fails when that is refused and the next is another user's",
  async (_, call) => {
    let token = ANA;
    const sent: unknown[] = [];
    const client = new Jangada(node.url, {
      token: () => token,
      fetch: async (_url, { headers }) =>
        sent.push(headers["authorization"]) === 1 ? refuseConnection() : new Response("", { status: 401 }),
    });
    const outcome = outcomeOf(call(client));
    token = BIA;
    expect([await outcome, sent]).toEqual(["user_changed", [`Bearer ${ANA}`, `Bearer ${ANA}`]]);
  },
);

it.each([401, 403])("a retry that gets %i continues with the same user's next token", async (status) => {
  const tokens = [ANA, freshJwt({ sub: "ana", groups: ["room"] })];
  const { client, posts } = connectTo(
    node.url,
    async (deliver, nth) =>
      nth < 2 ? Response.json({ code: "refused" }, { status: nth === 0 ? 502 : status }) : deliver(),
    { token: (last) => tokens[last ? 1 : 0]! },
  );
  await client.publish(topic, 0);
  expect([posts.map(({ token }) => tokens.indexOf(token!)), await texts()]).toEqual([[0, 0, 1], ["0"]]);
});

it("a call whose token is refused is not sent anonymously after a logout", async () => {
  const { client, posts } = connectTo(node.url, async () => new Response("", { status: 401 }), {
    token: (last) => (last ? "" : ANA),
  });
  expect([await outcomeOf(client.publish(topic, 0)), posts.length]).toEqual(["http_401", 1]);
});

function inPage(): void {
  vi.stubGlobal("document", {});
  onTestFinished(() => void vi.unstubAllGlobals());
}

it("in a page, a call that had no token fails if the next one is another user's", async () => {
  inPage();
  const token = vi.fn<() => Promise<string>>().mockResolvedValueOnce(ANA);
  token.mockRejectedValueOnce(new Error("offline")).mockResolvedValue(BIA);
  const { client } = connectTo(node.url, direct, { token });
  await client.whoAmI();
  expect(await outcomeOf(client.publish(topic, "Ana's"))).toBe("user_changed");
  await client.publish(topic, "Bia's");
  expect(await texts()).toEqual(["Bia's"]);
});

it.each([
  [true, "user_changed"],
  [false, "ok"],
])(
  "after a login in another tab (the user has left: %s), a retry with the cookie gets %s",
  async (hasUserLeft, code) => {
    inPage();
    const { client } = connectTo(
      node.url,
      (deliver, nth) => {
        if (nth > 0) return deliver();
        announceLoginChange(hasUserLeft);
        return refuseConnection();
      },
      {},
    );
    expect(await outcomeOf(client.publish(topic, 0))).toBe(code);
  },
);

it("views with the same token share an order and a batch, and other views do not wait for them", async () => {
  const { client, posts } = connectTo(node.url, slowFirst, { user: "shop", password: "secret" });
  await Promise.all([
    ...numbers(3).map((n) => client.as("ana").publish(topic, n)),
    client.as("bia").publish(topic, 3),
  ]);
  expect(posts.map(({ token, lines }) => `${token} ${lines}`)).toEqual(["ana 3", "bia 1"]);
  expect((await texts()).filter((text) => text !== "3")).toEqual(numbers(3));
});

it("a view whose token function hangs keeps its own order, and delays no other view", async () => {
  const { client } = connectTo(node.url);
  let renewed = (_token: string): void => undefined;
  const token = vi.fn<() => Promise<string>>().mockResolvedValue("new");
  token.mockReturnValueOnce(new Promise((resolve) => (renewed = resolve)));
  const ana = client.as(token);
  const first = ana.publish(topic, 0);
  const second = outcomeOf(ana.publish(topic, "overtakes", { timeoutMs: 0 }));
  await client.as("bia").publish(topic, "bia", { timeoutMs: 0, ordered: true });
  expect(await second).toBe("no_answer");
  renewed("old");
  await first;
  expect(await texts()).toEqual(["bia", "0"]);
});

it("a view refuses the token of another user", async () => {
  const tokens = [ANA, BIA];
  const view = connectTo(node.url).client.as(() => tokens.shift()!);
  expect(await Promise.all(numbers(2).map((n) => outcomeOf(view.publish(topic, n))))).toEqual([
    "ok",
    "user_changed",
  ]);
});

it("closing a view ends only its own work, and closing the client ends that of all views", async () => {
  const { client, posts } = connectTo(node.url, never);
  const views = [client.as("ana"), client.as("bia")];
  const calls = views.map((view) => outcomeOf(view.publish(topic, 0)));
  const loops = await Promise.all(views.map((view) => view.subscribe(topic)));
  await until(() => posts.length === 2);
  await views[0]!.close({ timeoutMs: 0 });
  expect([await calls[0], await loops[0]!.next()]).toMatchObject(["client_closed", { done: true }]);
  await views[1]!.whoAmI();
  await client.close({ timeoutMs: 0 });
  expect([await calls[1], await loops[1]!.next()]).toMatchObject(["client_closed", { done: true }]);
  expect(await outcomeOf(client.as("eva").publish(topic, 0))).toBe("client_closed");
});

it.each([undefined, null, "", " ", {}])(
  "as(%j) is refused, instead of using the client's own credentials",
  (token) => {
    expect(() => new Jangada(node.url).as(token as string)).toThrow(/needs a token/);
  },
);
