/** The live app of load/bench/demo three ways, under the same load. */
import { parseAddress } from "../../lib/server.js";
import { freePort } from "../../lib/support.js";
import { formatNumber } from "../../lib/table.js";
import { builds, type Contestant, type Group, HOST, installed, SERVER_CPU } from "../contestants.js";
import { LATENCY } from "../report.js";
import { contestEach, type Part } from "../rounds.js";
import { type Site, streaming } from "./http.js";

async function startApp(group: Group, file: string, env: Record<string, string> = {}): Promise<Site> {
  const { app, events, path = "" } = await group.script(`demo/${file}`, env);
  return { publish: { ...parseAddress(app), path: "/say" }, stream: { ...parseAddress(events), path } };
}

async function startWithRedis(group: Group): Promise<Site> {
  const port = await freePort();
  const flags = ["--port", String(port), "--bind", HOST, "--save", "", "--appendonly", "no"];
  await group.listen(port, "redis-server", flags, { cpu: SERVER_CPU });
  return startApp(group, "with-redis.js", { REDIS_URL: `redis://${HOST}:${port}` });
}

export const liveApp: Part = {
  title: "The live app",
  columns: { rate: "requests/s", ...LATENCY, serverCpu: "server CPU", memory: "memory" },
  note: "[One app, three ways](../docs/comparison.md#the-same-app-with-nodejs-redis-and-jangada). The app shares its core with its broker. The workload and proof are the same as for HTTP publishes.",
  run(settings) {
    const contestants: Contestant<Site>[] = [
      ...builds(settings, "", async (group, build) => {
        const { http, mqtt } = await group.serveAlone(settings, { ...build, cpu: SERVER_CPU });
        const env = { JANGADA_URL: `http://${HOST}:${http.port}`, MQTT_URL: `mqtt://${HOST}:${mqtt.port}` };
        return startApp(group, "with-jangada.js", env);
      }),
      { key: "redis", name: "Redis", ...installed("redis-server"), start: startWithRedis },
      { key: "naive", name: "Node alone", start: (group) => startApp(group, "monolith.js") },
    ];
    const works = settings.given
      .numbers("connections", [50, 1000])
      .map((count) => [`${formatNumber(count)} browsers`, streaming(settings, count)] as const);
    return contestEach(settings, { contestants, works });
  },
};
