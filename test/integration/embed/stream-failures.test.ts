/** Tests an app's event streams when the broker's data is lost or has expired, and the warnings that the app logs. */
import { createServer } from "node:http";
import { Jangada } from "jangada";
import { startBroker } from "jangada/server";
import { sendStream } from "jangada/streams";
import { expect, it, vi } from "vitest";
import { optionsOf } from "../../../src/embed/streams/options.ts";
import { admitWarning } from "../../../src/embed/streams/warnings.ts";
import { gapEvent } from "../../../src/protocols/http/stream/stream-formats.ts";
import { autoClose } from "../../support/cleanup.ts";
import { listening } from "../../support/endpoints.ts";
import { leave, read, seenUpTo } from "./fastify-app.ts";
import { streamHost } from "./stream-hosts.ts";

it("a stream reports one gap when the broker's data is replaced, and then resumes at any instance", async () => {
  const old = await autoClose(startBroker({ durability: "os", httpPort: 0 }));
  let broker = old;
  const logger = { debug: vi.fn(), info: vi.fn(), warn: vi.fn(), error: vi.fn() };
  const startApp = async (): Promise<string> => {
    const client = new Jangada(old.url, {
      fetch: (url, init) => fetch(broker.url + url.pathname + url.search, init),
    });
    await autoClose(Promise.resolve(client));
    const server = createServer((req, res) =>
      sendStream(client, req, res, { topics: "t", user: 1 }, { logger }),
    );
    return (await listening(server)).url;
  };
  const app = await startApp();
  const before = await read(app);
  broker = await autoClose(startBroker({ durability: "os", httpPort: 0 }));
  await old.close();
  const after = await read(app, leave(await before.ended()));
  await broker.client.publish("t", "1");
  expect(await seenUpTo(after, "1")).toEqual(['gap {"reason":"unknown_id"}', "1"]);
  const id = leave(after);
  await broker.client.publish("t", "missed");
  expect(await seenUpTo(await read(await startApp(), id), "missed")).toEqual(["missed"]);
  expect(logger.error).not.toHaveBeenCalled();
});

it("a dataOnly stream ends when all its messages have expired", async () => {
  const { client, url } = await autoClose(startBroker({ durability: "os", httpPort: 0 }));
  await client.publish("answer", "old", { end: true });
  // This proxy responds to a stream as a node does after retention has emptied the topic.
  const node = createServer(async (request, response) => {
    if (request.method === "GET" && request.url!.startsWith("/stream")) {
      response.writeHead(200, { "jangada-applied": "until" });
      return void response.write(gapEvent("0-0-abcd", "1-0-abcd", true, true));
    }
    const real = await fetch(url + request.url, { method: request.method! });
    response.writeHead(real.status, Object.fromEntries(real.headers)).end(await real.text());
  });
  const host = await streamHost("sendStream", (await listening(node)).url);
  const options = { topics: "answer", from: "earliest", until: "end", dataOnly: true } as const;
  const { data, text } = await (await host.open(options)).ended();
  expect(data).toEqual([]);
  await expect(host.open(options, /id: (.+)\n\n$/.exec(text)![1])).rejects.toThrow(/^204/);
});

it("an app logs at most 20 different reasons for each kind of stream warning", () => {
  const client = {} as Jangada;
  const admitted = Array.from({ length: 100 }, (_, n) => admitWarning(client, "refused", `${n}`));
  expect(admitted.filter(Boolean)).toHaveLength(20);
  expect(admitWarning(client, "other", "")).toBe(true);
});

it("passing an AbortController as signal throws an error that suggests controller.signal", () => {
  expect(() => optionsOf({ topics: "t", signal: new AbortController() })).toThrow(/controller.signal/);
});
