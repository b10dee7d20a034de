/** Tests that a real node and its edge export the metrics that the docs, the alert rules and the Grafana dashboard name. */

import { readdirSync } from "node:fs";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { expect, it } from "vitest";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { needsLinux } from "../../support/linux.ts";
import { startTestNode } from "../../support/test-node.ts";
import { parse } from "../../support/yaml.ts";
import { readText } from "../../tidy/source.ts";
import { ask, startTlsNode } from "../tls/support.ts";

const node = await startTlsNode();
const edge = await startTestNode({ edgeOf: [`http://${node.node.http}`] });
const ofEdge = await (await fetch(`${edge.url}/metrics`)).text().finally(edge.close);
const exposed = await ask(node.https, "/metrics").then(text).finally(node.close);
const grants = [{ right: "read", filter: "$SYS/#" }] as const;
const asking = await startTestNode({}, silentLogger, () => ({ user: "monitor", grants }));
const ofLogins = await fetch(`${asking.url}/metrics`, { headers: { authorization: "Bearer key" } })
  .then((answer) => answer.text())
  .finally(asking.close);
const known = new Set(
  [...`${exposed}\n${ofEdge}\n${ofLogins}`.matchAll(/^# TYPE (\w+) (\w+)$/gm)].flatMap(([, name, type]) =>
    (type === "histogram" ? ["", "_bucket", "_sum", "_count"] : [""]).map((suffix) => name + suffix),
  ),
);
const metricsIn = (source: string): string[] => source.match(/\b(?:jangada|nodejs|process)_[a-z]\w*/g) ?? [];

const alerts = readText("docker/alerts.yml");
const kindTable = /^\| area \| kinds \|$.*?^$/ms.exec(readText("docs/reference/problems.md"))![0];
const listedKinds = [...kindTable.matchAll(/`(\w+)`/g)].map(([, kind]) => kind!);
const dashboard = readText("docker/grafana/dashboards/jangada.json");

it("every metric that a page, an alert or the dashboard names exists", (context) => {
  needsLinux(context, "the gauges of file descriptors");
  const pages = readdirSync(join(repositoryRoot(), "docs"), { recursive: true, encoding: "utf8" }).filter(
    (name) => name.endsWith(".md"),
  );
  const texts = [
    ...pages.map((name) => `docs/${name}`),
    "README.md",
    "RELIABILITY.md",
    "docker/README.md",
  ].map(readText);
  const named = new Set(metricsIn([...texts, alerts, dashboard].join("\n")));
  expect(named.size).toBeGreaterThan(40);
  // A page may name a family, as in `jangada_user_*`.
  const exists = (name: string): boolean =>
    name.endsWith("_") ? [...known].some((one) => one.startsWith(name)) : known.has(name);
  expect([...named].filter((name) => !exists(name))).toEqual([]);
});

it("every kind of problem that an alert selects is listed in the manual", () => {
  const selected = [...alerts.matchAll(/kind(?:=|!~)"(.+?)"/g)].flatMap(([, kinds]) => kinds!.split("|"));
  expect(selected.length).toBeGreaterThan(20);
  expect(selected.filter((kind) => !listedKinds.includes(kind))).toEqual([]);
});

it("no Prometheus alert compares a metric with a threshold of its own", () => {
  const { groups } = parse(alerts) as { groups: { rules: { expr: string }[] }[] };
  const numbers = groups.flatMap(({ rules }) => rules.flatMap(({ expr }) => expr.match(/\b[\d.]+\b/g) ?? []));
  expect(new Set(numbers)).toEqual(new Set(["0", "1"]));
});

it("the Grafana dashboard does not depend on the job and node labels of our own scrape configuration", () => {
  expect(dashboard).not.toMatch(/\b(job|node)=|\{\{node\}\}|by \([^)]*\bnode\b/);
});

it("the reference explains each alert, and the monitoring page names the metric for free space", () => {
  const page = readText("docs/reference/problems.md");
  const { groups } = parse(alerts) as { groups: { rules: { alert?: string }[] }[] };
  const explained = [...page.matchAll(/^\| `(Jangada\w+)` /gm)].map(([, name]) => name);
  expect(explained).toEqual(groups.flatMap(({ rules }) => rules.flatMap(({ alert }) => alert ?? [])));
  expect(metricsIn(readText("docs/operations/monitoring.md"))).toContain("jangada_disk_free_bytes");
});

it("the manual lists exactly the kinds of problem that the source can report", () => {
  const files = readdirSync(join(repositoryRoot(), "src/services"), { recursive: true, encoding: "utf8" });
  const source = files
    .flatMap((file) => (file.endsWith(".ts") ? readText(`src/services/${file}`) : []))
    .join("");
  const reported = [...source.matchAll(/(?<![.\w])problem\("(\w+)"/g)].map(([, kind]) => kind!);
  expect(reported.length).toBeGreaterThan(40);
  expect(reported.filter((kind) => !listedKinds.includes(kind))).toEqual([]);
  expect(listedKinds.filter((kind) => !source.includes(`"${kind}"`))).toEqual([]);
});
