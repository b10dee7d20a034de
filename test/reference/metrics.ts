/** Generates the reference for the metrics by scraping real nodes of each kind. */
import { readdirSync } from "node:fs";
import { text } from "node:stream/consumers";
import { Registry } from "@prometheus-io/client";
import { expect, onTestFinished, vi } from "vitest";
import { asLocalAdministrator, edgeOf, started } from "../integration/edges/stage.ts";
import { ask, startTlsNode } from "../integration/tls/support.ts";
import type { TestNode } from "../support/test-node.ts";
import { readText } from "../tidy/source.ts";
import { blocks, code, joined, list, sentence } from "./markdown.ts";

/** The sections of the page. A metric goes into the first one whose pattern matches its name. */
const SECTIONS = Object.entries({
  Problems: /^jangada_(node_)?problems/,
  "Messages and topics":
    /^jangada_(message|publish|delivery|topic|retained|schemas|queued|refused|requests|commands)/,
  "Clients and sessions":
    /^jangada_(connections|subscriptions|session|share|wills|presence|lag|client|writers)/,
  "Consumers, webhooks and bridges": /^jangada_(consumer|bridge)/,
  "Alarms and delayed messages": /^jangada_(alarm|delayed)/,
  "Users, authentication and TLS": /^jangada_(user|limited|login|jwks|tls)/,
  "Cluster and edges": /^jangada_(raft|log|snapshots|edge|wall|build|behaviour)/,
  "Disk and memory": /^jangada_(disk|store|memory|buffers|damaged|files|backup)/,
  Retention: /^jangada_retention/,
  "The process": /^(jangada_(stall|dropped_log)|nodejs|process)/,
});
/** Linux-only metrics. The page lists them by hand, so that it is the same on every system. */
const OF_LINUX = /^process_(\w+_fds|virtual_memory_bytes|heap_bytes)$/;

const scrape = async ({ url }: TestNode, headers = {}): Promise<string> =>
  (await fetch(`${url}/metrics`, { headers })).text();

/** Returns a pattern for each metric name that the source code registers. */
function registered(): RegExp[] {
  const files = readdirSync("src", { recursive: true, encoding: "utf8" }).filter((it) => it.endsWith(".ts"));
  const sources = files.map((file) => readText(`src/${file}`)).join("");
  return [
    ...sources.matchAll(/\b(?:gauges?|tally|totals|counter|timing|sums)\(\s*["`](?:jangada_)?([^"`]+)/g),
  ].map(
    ([, name = ""]) =>
      new RegExp(`^# HELP jangada_${name.replace(/\$\{.*?\}/g, "\\w+")}(_total|_seconds)? `, "m"),
  );
}

export async function metrics(): Promise<string> {
  // Capture the label names at registration, because a scrape omits them for a metric without series.
  const register = vi.spyOn(Registry.prototype, "registerMetric");
  onTestFinished(() => register.mockRestore());
  const [plain, secure, asking] = await Promise.all([started(), startTlsNode(), started({}, () => null)]);
  const scrapes = Object.entries({
    "members only": await scrape(plain),
    "edges only": await scrape(await edgeOf([plain])),
    "with TLS": await ask(secure.https, "/metrics").then(text).finally(secure.close),
    "with a login service": await scrape(asking, asLocalAdministrator(asking)),
  });
  const all = scrapes.map(([, exposed]) => exposed).join("\n");
  expect(registered().length).toBeGreaterThan(80);
  expect(
    registered().filter((pattern) => !pattern.test(all)),
    "no node here exposes these",
  ).toEqual([]);

  const made = register.mock.calls.flat() as unknown as { name: string; labelNames: string[] }[];
  const items = new Map<string, string>();
  for (const [, name = "", help, type] of all.matchAll(/^# HELP (\w+) (.*)\n# TYPE \w+ (\w+)/gm)) {
    const kinds = scrapes.filter(([, exposed]) => exposed.includes(`# HELP ${name} `));
    const labels = made
      .find((it) => it.name === name)
      ?.labelNames.map(code)
      .join(", ");
    const facts = joined(
      "; ",
      type,
      labels && `by ${labels}`,
      kinds.length < scrapes.length && kinds[0]?.[0],
    );
    if (!OF_LINUX.test(name)) items.set(name, `${code(name)} (${facts}): ${sentence(help)}`);
  }
  const names = [...items.keys()].sort();
  const titleOf = (name: string) => SECTIONS.find(([, pattern]) => pattern.test(name))?.[0];
  expect(
    names.filter((name) => !titleOf(name)),
    "these need a section",
  ).toEqual([]);
  return blocks(
    ...SECTIONS.flatMap(([title]) => [
      `## ${title}`,
      list(names.filter((name) => titleOf(name) === title).map((name) => items.get(name)!)),
    ]),
  );
}
