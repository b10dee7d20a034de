/** Tests that a caller cannot misuse a responder's write permissions by choosing the response topic. */
import { connectAsync } from "mqtt";
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from "vitest";
import { Jangada, type RespondOptions, type TopicMessage } from "../../../clients/js/src/index.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { answer, playNode } from "./played-node.ts";
import { read } from "./reading.ts";

const ROOT = { user: "root", password: "root's password" };
const ANA = { user: "ana", password: "ana's password" };
const PATIENT = { timeoutSeconds: 60 };
const REFUSED = { code: "reply_topic_refused", message: expect.stringContaining("replyTopics") };

let node: TestNode;
let root: Jangada;
let ana: Jangada;
beforeAll(async () => {
  node = await startTestNode();
  root = new Jangada(node.url, ROOT);
  ana = new Jangada(node.url, ANA);
  await root.users.set(ROOT.user, { password: ROOT.password, groups: ["@admins"] });
  await root.users.set(ANA.user, { password: ANA.password });
  await root.grants.add("ana", "write", "echo/#");
  for (const filter of ["prices", "replies/#"]) await root.grants.add("ana", "read", filter);
});
afterAll(() => node.close());

async function echo(client: Jangada, topic: string, options: RespondOptions = {}) {
  const handler = vi.fn((request: TopicMessage) => request.text());
  const onError = vi.fn();
  const responder = client.respond(topic, handler, { onError, ...options });
  onTestFinished(responder.close);
  await responder.ready;
  return { handler, onError, close: responder.close };
}

const requestTo = (responseTopic: string) => ({ responseTopic }) as TopicMessage;

it("a responder publishes nothing to a response topic that is not allowed, not even an error", async () => {
  const { handler, onError, close } = await echo(root, "echo/a");
  const busy = await echo(root, "echo/a", { maxOpen: 0 });
  await ana.publish("echo/a", "0.01", { responseTopic: "prices" });
  await expect(ana.request("echo/a", "0.01", { reply: "prices", timeoutSeconds: 1 })).rejects.toMatchObject({
    code: "no_reply",
  });
  await expect.poll(() => onError.mock.calls.map(([error]) => error)).toMatchObject([REFUSED, REFUSED]);
  await busy.close();
  expect(handler).not.toHaveBeenCalled();
  expect((await ana.request("echo/a", "mine", PATIENT)).text()).toBe("mine");
  await close();
  await expect(root.reply(requestTo("prices"), "0.01")).rejects.toMatchObject(REFUSED);
  expect(await read(root.history(["prices"]))).toEqual([]);
});

it("an MQTT 5 caller gets its reply under its Response Information prefix", async () => {
  await echo(root, "echo/mqtt");
  await root.grants.add("ana", "read", "_response/phone/#");
  const login = { username: ANA.user, password: ANA.password, clientId: "phone" };
  const phone = await connectAsync(`mqtt://127.0.0.1:${node.mqttPort}`, { ...login, protocolVersion: 5 });
  onTestFinished(() => phone.endAsync());
  const reply = new Promise((resolve) =>
    phone.on("message", (_, payload, { properties }) => resolve(`${payload} ${properties?.correlationData}`)),
  );
  const responseTopic = "_response/phone/1";
  await phone.subscribeAsync(responseTopic);
  await phone.publishAsync("echo/mqtt", "hi", {
    properties: { responseTopic, correlationData: Buffer.from("7") },
  });
  expect(await reply).toBe("hi 7");
});

it("replyTopics allows additional response topics, by filter or function", async () => {
  await echo(root, "echo/b", { replyTopics: "replies/+" });
  expect((await ana.request("echo/b", "hi", { reply: "replies/ana", ...PATIENT })).text()).toBe("hi");
  const isAllowed = (topic: string, replyTopics: NonNullable<RespondOptions["replyTopics"]>) =>
    root.reply(requestTo(topic), "x", { replyTopics }).then(
      () => true,
      ({ code }) => (code === REFUSED.code ? false : code),
    );
  for (const [topic, allowed, expected] of [
    ["r/a/b", "r/#", true],
    ["r", ["x", "r/#"], true],
    ["r/a/b", "r/+", false],
    ["r", "r/+", false],
    ["rr/a", "r/#", false],
    ["_responses/a", [], false],
    ["$delayed/1/prices", "#", false],
    ["r/a", (it: string) => it === "r/a", true],
    ["r/a", (async () => false) as never, false],
  ] as const)
    expect([topic, await isAllowed(topic, allowed)]).toEqual([topic, expected]);
});

it("a responder accepts any response topic while the cluster has no users", async () => {
  const open = await startTestNode();
  onTestFinished(open.close);
  const client = new Jangada(open.url, ROOT);
  await echo(client, "echo");
  expect((await client.request("echo", "hi", { reply: "any", ...PATIENT })).text()).toBe("hi");
  await client.users.set(ROOT.user, { password: ROOT.password });
  await expect(client.reply(requestTo("any"), "x")).rejects.toMatchObject(REFUSED);
});

it("a responder does not take a 404 from /login to mean that authentication is off", async () => {
  const { url, asked } = await playNode(answer(404, { code: "not_found" }));
  await expect(new Jangada(url).reply(requestTo("any"), "x")).rejects.toMatchObject(REFUSED);
  expect(asked).toEqual(["/login"]);
});
