/** Measures the three versions of the live app in load/bench/demo, over a range of client counts. */
import { parseAddress } from "../../lib/server.ts";
import { freePort, groupBy } from "../../lib/support.ts";
import { formatNumber } from "../../lib/table.ts";
import { type Panel, PENS } from "../chart.ts";
import { builds, type Contestant, type Group, HOST, installed, SERVER_CPU } from "../contestants.ts";
import { type Figure, LATENCY, proofOf, type Row, rangeOf } from "../report.ts";
import { contest, type Part, warmUpMsOf } from "../rounds.ts";
import { type Site, streaming } from "./http.ts";

const BROWSERS = [10, 100, 1_000, 3_000];
const WARM_UP_BROWSERS = 30;

const workOf = (browsers: number): string => `${formatNumber(browsers)} browsers`;
const browsersOf = ({ work }: Row): number => Number(work.replace(/\D/g, ""));

/** Draws a figure over the number of browsers. Rows that failed their check are left out. */
function panelOf(title: string, figure: Figure, rows: readonly Row[]): Panel {
  const curves = [...groupBy(rows, ({ name }) => name)].map(([name, own], at) => ({
    name,
    pen: PENS[at] ?? "third",
    points: own
      .filter((row) => proofOf(row) === "ok")
      .map((row) => {
        const { value, min, max } = rangeOf(row, figure);
        return [browsersOf(row), value, min, max] as const;
      }),
  }));
  return { title, xUnit: "", isLogarithmic: true, curves };
}

async function startApp(group: Group, file: string, env: Record<string, string> = {}): Promise<Site> {
  const { app, events, path = "" } = await group.script(`demo/${file}`, env);
  return { publish: { ...parseAddress(app), path: "/say" }, stream: { ...parseAddress(events), path } };
}

async function startWithRedis(group: Group): Promise<Site> {
  const port = await freePort();
  const flags = ["--port", String(port), "--bind", HOST, "--save", "", "--appendonly", "no"];
  await group.listen(port, "redis-server", flags, { cpu: SERVER_CPU });
  return startApp(group, "with-redis.ts", { REDIS_URL: `redis://${HOST}:${port}` });
}

export const liveApp: Part = {
  title: "The live app",
  columns: { rate: "requests/s", ...LATENCY, serverCpu: "server CPU", memory: "memory" },
  note: "[One app, three ways](../docs/start/comparison.md#the-same-app-with-nodejs-redis-and-jangada). The app shares its core with its broker. The workload and proof are the same as for HTTP publishes.",
  page: {
    title: "The live app",
    text: `[One small web app](../docs/start/comparison.md#the-same-app-with-nodejs-redis-and-jangada) sends every posted message to
all connected browsers: through Jangada, through Redis pub/sub, or from Node.js alone. 50 clients post as fast as it
responds. The app and its broker share one core, and the load generator has another.`,
    columns: { rate: "posts/s", p99: "p99 response time" },
    headlines: [{ figure: "rate", work: workOf(10) }, { figure: "rate" }],
    hasFullStore: true,
    chart: {
      caption: "By number of browsers, on logarithmic axes. Dots show the median, and whiskers the range.",
      panels: (rows) => [panelOf("posts/s", "rate", rows), panelOf("p99 response time, ms", "p99", rows)],
    },
  },
  run(settings) {
    const contestants: Contestant<Site>[] = [
      ...builds(settings, "", async (group, build) => {
        const { http, mqtt } = await group.serveAlone(settings, { ...build, cpu: SERVER_CPU });
        const env = { JANGADA_URL: `http://${HOST}:${http.port}`, MQTT_URL: `mqtt://${HOST}:${mqtt.port}` };
        return startApp(group, "with-jangada.ts", env);
      }),
      { key: "redis", name: "Redis", ...installed("redis-server"), start: startWithRedis },
      { key: "naive", name: "Node alone", start: (group) => startApp(group, "monolith.ts") },
    ];
    const works = settings.given
      .numbers("connections", BROWSERS)
      .map((count) => [workOf(count), streaming(settings, count, 0)] as const);
    const warmUp = streaming(
      { ...settings, seconds: warmUpMsOf(settings.seconds) / 1000 },
      WARM_UP_BROWSERS,
      0,
    );
    return contest(settings, { contestants, warmUp, works });
  },
};
