/** Tests that a large watch gets its first values compressed through each proxy, and then goes on as a stream. */
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { type Server, startServer } from "../../../load/lib/server.ts";
import { PROXY_NAMES } from "./proxies.ts";
import { Stage } from "./stage.ts";

const CARDS = 300;
const stage = new Stage();
let node: Server;

beforeAll(async () => {
  node = await startServer({ dataDir: join(stage.directory, "node"), flags: ["--allow-anonymous"] });
  await stage.build("one", [{ http: node.http.port, mqtt: node.mqtt.port }]);
  const writer = new Jangada(`http://127.0.0.1:${node.http.port}`);
  for (let n = 0; n < CARDS; n += 1) await writer.publish(`cards/${n}`, { n }, { retain: true });
});
afterAll(async () => {
  await node?.child.stop("SIGKILL");
  await stage.clear();
});

it.for(PROXY_NAMES)(
  "a large watch through %s lists its values compressed, and reaches a write",
  async (name, context) => {
    const { address } = stage.front(name, "one", context);
    for (const home of [`http://${address}`, `http://${address}/jangada`]) {
      const reads: string[] = [];
      const send = async (url: URL, init: RequestInit): Promise<Response> => {
        const response = await fetch(url, init);
        if (init.method === "GET")
          reads.push(`${response.status} ${response.headers.has("content-encoding")}`);
        return response;
      };
      await using client = new Jangada(home, { fetch: send as never });
      const watch = await client.watch("cards/+", { where: "n >= 1" });
      expect(reads).toEqual(["204 false", "200 true", "200 false"]);
      expect((await watch.reached((await client.publish("elsewhere", 1)).id)).size).toBe(CARDS - 1);
    }
  },
);
