/**
 * Tests the client behind mock proxies that treat paths as real proxies do. nginx decodes a path and merges its slashes
 * if `proxy_pass` has a path. Apache refuses an escaped slash.
 */
import { createServer, type RequestListener, request } from "node:http";
import type { AddressInfo } from "node:net";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { type HttpHost, startHttpHost } from "../../support/http-host.ts";
import { read } from "./reading.ts";

const PREFIX = "/jangada";
const closing: (() => unknown)[] = [];
let host: HttpHost;
beforeAll(async () => {
  host = await startHttpHost();
});
afterAll(async () => {
  for (const close of closing) close();
  await host.close();
});

/** Starts a proxy that rewrites each path with `changed`, or responds with 404 if that returns `null`. Returns its URL. */
async function proxy(changed: (path: string) => string | null): Promise<string> {
  const answer: RequestListener = (asked, response) => {
    const [path = "", query] = (asked.url ?? "").slice(PREFIX.length).split("?");
    const sent = changed(path);
    if (sent === null) {
      asked.resume();
      response.writeHead(404, { "content-type": "text/html" }).end("<h1>Not Found</h1>");
      return;
    }
    const { method = "GET", headers } = asked;
    const options = {
      port: host.port,
      path: query === undefined ? sent : `${sent}?${query}`,
      method,
      headers,
    };
    asked.pipe(
      request(options, (given) => {
        response.writeHead(given.statusCode ?? 0, given.headers);
        given.pipe(response);
      }),
    );
  };
  const server = createServer(answer).listen(0, "127.0.0.1");
  await new Promise((resolve) => server.once("listening", resolve));
  closing.push(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}${PREFIX}`;
}

/** Also resolves dot segments (RFC 3986, 5.2.4). */
const asNginx = (path: string): string => {
  const merged = decodeURIComponent(path).replaceAll(/\/+/g, "/");
  return new URL(merged.split("/").map(encodeURIComponent).join("/"), "http://x").pathname;
};
const asApache = (path: string): string | null => (/%2F/i.test(path) ? null : path);

describe.each([
  ["nginx", asNginx],
  ["Apache", asApache],
])("behind %s", (_name, changed) => {
  it.each(["room/1", "/a", "a//b/", "a/../b", "..", "é/x y%2F"])(
    "the topic name %j reaches the node unchanged",
    async (topic) => {
      const client = new Jangada(await proxy(changed));
      expect(await client.publish(topic, "hello", { retain: true })).toMatchObject({ topic });
      expect((await read(client.history(topic))).map((message) => message.text())).toEqual(["hello"]);
      expect((await client.retained(topic))?.text()).toBe("hello");
      expect(await client.topics.retain(topic, { bytes: 1_000 })).toMatchObject({ name: topic });
      expect((await read(client.topics.list())).map(({ name }) => name)).toEqual([topic]);
      await client.topics.delete(topic);
      expect(await read(client.topics.list())).toEqual([]);
    },
  );
});
