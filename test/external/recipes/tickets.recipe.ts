/** Tests a signed stream URL (a ticket) issued through a proxy. It must have the proxy's address and prefix, and must not be logged. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { type Server, startServer } from "../../../load/lib/server.ts";
import { StreamClient } from "../../support/stream-client.ts";
import { PROXY_NAMES, type ProxyName } from "./proxies.ts";
import { Stage } from "./stage.ts";

/** The log files of the proxies that log requests. */
const LOGS: Partial<Record<ProxyName, string>> = { nginx: "access.log", apache: "jangada.log" };

const stage = new Stage();
let node: Server;

beforeAll(async () => {
  node = await startServer({ dataDir: join(stage.directory, "node"), flags: ["--allow-anonymous"] });
  // By default, nginx would write its log outside the test's folder.
  await stage.build("one", [{ http: node.http.port, mqtt: node.mqtt.port }], (recipe, name) =>
    name === "nginx" ? recipe.replace("http {", "http {\n  access_log access.log;") : recipe,
  );
});
afterAll(async () => {
  await node?.child.stop("SIGKILL");
  await stage.clear();
});

it.for(PROXY_NAMES)(
  "a signed stream URL that is issued through %s has the proxy's address, and is not logged",
  async (name, context) => {
    const { address } = stage.front(name, "one", context);
    for (const home of [`http://${address}`, `http://${address}/jangada`]) {
      const answer = await fetch(`${home}/tickets`, {
        method: "POST",
        body: JSON.stringify({ topics: [name] }),
      });
      const { url } = (await answer.json()) as { url: string };
      expect(url.split("?")[0]).toBe(`${home}/stream`);
      const stream = await StreamClient.open(url);
      await fetch(`${home}/topics/${name}/messages`, { method: "POST", body: "hello" });
      (await stream.count(1)).close();
      // A proxy logs a request only after it has ended.
      expect((await fetch(url, { method: "HEAD" })).status).toBe(200);
    }
    const file = LOGS[name];
    if (file === undefined) return;
    await fetch(`http://${address}/healthz`);
    const log = (): string => readFileSync(join(stage.directory, `${name}-one`, file), "utf8");
    await expect.poll(log, { timeout: 30_000 }).toContain("/healthz");
    expect(log()).not.toContain("ticket=");
  },
);
