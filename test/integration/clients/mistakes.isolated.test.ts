/**
 * Tests how the client reports an application's mistakes and failures. The file has its own process, because
 * each warning is logged only once.
 */
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { answer, playNode } from "./played-node.ts";
import { read } from "./reading.ts";

const throwing = (thrown: unknown) => vi.fn((): Promise<never> => Promise.reject(thrown));

const CALLS: Record<string, (client: Jangada) => Promise<unknown>> = {
  subscribe: (client) => read(client.subscribe("t")),
  presences: (client) => read(client.presences("t")),
  history: (client) => read(client.history("t")),
  consume: (client) => read(client.consume("jobs")),
  respond: (client) => client.respond("t", () => "").ready,
  publish: (client) => client.publish("t", "x"),
  publishBatch: (client) => client.publishBatch("t", ["x"]),
  transaction: (client) => client.transaction({ publish: [{ topic: "t", payload: "x" }] }),
  update: (client) => client.update("t", () => 1),
  request: (client) => client.request("t"),
  whoAmI: (client) => client.whoAmI(),
};

describe("a function that throws a permanent status", () => {
  it.each(Object.entries(CALLS))("as the token function stops %s without a request", async (_, call) => {
    const node = await playNode(answer(500));
    const cause = new Response("logged out", { status: 401 });
    await expect(call(new Jangada(node.url, { token: throwing(cause) }))).rejects.toMatchObject({
      code: "http_401",
      status: 401,
      message: "there is no token: the server responded with 401",
      mayBeDone: false,
      cause,
    });
    expect(node.asked).toEqual([]);
  });

  it.each([
    ["a Response", new Response(null, { status: 403 })],
    ["an error with a status", Object.assign(new Error("forbidden"), { status: 403 })],
    ["an error with a response", Object.assign(new Error("forbidden"), { response: { status: 403 } })],
  ])("in %s stops a subscription, as its ticket function or its fetch", async (_, cause) => {
    const { url } = await playNode(answer(500));
    const stopped = { code: "http_403", status: 403, cause };
    const withTicket = new Jangada(url).subscribe({ ticket: throwing(cause) });
    await expect(read(withTicket)).rejects.toMatchObject(stopped);
    const withFetch = new Jangada(url, { fetch: throwing(cause) }).subscribe("t");
    await expect(read(withFetch)).rejects.toMatchObject(stopped);
  });
});

it.each([404, 408, 429, 500, 503])("a token function that throws a %i is retried", async (status) => {
  const { url } = await playNode(answer(500));
  const onConnection = vi.fn();
  const client = new Jangada(url, { token: throwing(new Response(null, { status })) });
  const reading = read(client.subscribe("t", { onConnection }));
  const reason = `there is no token: the server responded with ${status}`;
  await expect.poll(() => onConnection.mock.lastCall).toMatchObject([{ state: "lost", reason }]);
  await client.close();
  expect(await reading).toEqual([]);
});

it("a token function that returns a Response gets an error that says so", async () => {
  const { url } = await playNode(answer(500));
  const client = new Jangada(url, { token: () => new Response("token") as never });
  await expect(client.whoAmI()).rejects.toThrow("the token is [object Response]: give its text");
});

it("a proxy's 400 for a large token names the token's size", async () => {
  const { url } = await playNode(answer(400, "Request Header Or Cookie Too Large"));
  await expect(new Jangada(url, { token: "t".repeat(9_000) }).whoAmI()).rejects.toThrow("has 9007 bytes");
});

it.each<[string, unknown[], string]>([
  ["subscribe", [() => undefined], "subscribe never calls a callback: write for await"],
  ["presences", [{}, () => undefined], "presences never calls a callback"],
  ["history", [{ onMessage: () => undefined }], "history never calls a callback"],
  ["retainedMessages", [() => undefined], "retainedMessages never calls a callback"],
  ["consume", [() => undefined], "consume never calls a callback"],
  ["subscribe", ["second/topic"], "subscribe ignores a second argument that is text"],
])("%s with the arguments %o logs a warning, and a correct call does not", (method, given, warning) => {
  const warn = vi.spyOn(console, "warn").mockImplementation(() => undefined);
  onTestFinished(() => warn.mockRestore());
  const client = new Jangada();
  Reflect.get(client, method).call(client, "t", { onConnection: () => undefined });
  expect(warn).not.toHaveBeenCalled();
  Reflect.get(client, method).call(client, "t", ...given);
  expect(warn.mock.calls).toEqual([[expect.stringContaining(warning)]]);
});
