/** Tests reading a node's event stream: the positions that keep-alive comments carry, and reconnecting during retained messages. */
import { expect, it } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { readStream } from "../../../clients/js/src/streams/read-stream.ts";
import { startHttpHost } from "../../support/http-host.ts";
import { playNode } from "./played-node.ts";
import { read } from "./reading.ts";

const REQUEST = { filters: ["t"], retained: false, credentials: {}, signal: undefined };

it("readStream yields an idle item with the position for each keep-alive comment", async () => {
  const node = await playNode((_, response) => {
    response.writeHead(200, { "content-type": "text/event-stream", "jangada-position": "6-0-a" });
    // The first SSE comment only signals that the stream is open. The next two are keep-alive comments with a position.
    response.end(":\n\n:7-0-a\nid: 7-0-a\n\n:9-0-a\nid: 9-0-a\n\n");
  });
  const items = await read(readStream(new URL(`${node.url}/`), REQUEST, { after: "5-0-a" }));
  expect(items).toEqual([
    { kind: "open", id: "5-0-a" },
    { kind: "idle", upTo: "7-0-a" },
    { kind: "idle", upTo: "9-0-a" },
  ]);
});

it("a subscriber that reconnects while receiving retained messages gets a newly retained message exactly once", async () => {
  const host = await startHttpHost();
  let isFirst = true;
  // The first stream loses what follows its retained message, so the client cannot know that it was the last.
  const cutting: typeof fetch = async (url, init) => {
    const response = await fetch(url, init);
    if (init?.method !== "GET" || !isFirst) return response;
    isFirst = false;
    const cut = new TransformStream<Uint8Array, Uint8Array>({
      transform: (chunk, next) =>
        next.enqueue(Buffer.from(String(Buffer.from(chunk)).replace(/^id: [^~\n]*\n/gm, ""))),
    });
    return new Response(response.body!.pipeThrough(cut), response);
  };
  const client = new Jangada(host.url, { fetch: cutting as never });
  await client.publish("kept/1", "state", { retain: true });
  const texts: string[] = [];
  for await (const message of client.subscribe("kept/+", { retained: true })) {
    texts.push(message.text());
    if (texts.length === 1) {
      for (const { id } of host.httpServer.clients()) host.httpServer.kick(id);
      await client.publish("kept/2", "meanwhile", { retain: true });
      await client.publish("kept/3", "end");
    }
    if (message.text() === "end") break;
  }
  // Retained messages may be repeated, because the node cannot know how many of them had arrived.
  expect(texts).toEqual(["state", "state", "meanwhile", "end"]);
  await host.close();
});
