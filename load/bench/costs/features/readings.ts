/** The rows for stored messages, time series, imports, alarms and retention. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type * as Wire from "../../../../clients/js/src/wire.ts";
import { sum } from "../../../lib/statistics.ts";
import type { Context } from "../context.ts";
import { DEVICES, type Feature, HISTORY, type Size } from "../feature.ts";
import { collect } from "../inbox.ts";
import { ALARMS, USED } from "../used-node.ts";

const ALARMS_QUERY = `topic=${encodeURIComponent(ALARMS)}`;
const RULES: Size = [10, "rules"];
const IMPORTED: Size = [100, "readings"];
const MINUTE_MS = 60_000;
const HIGH = "power > 5000";

const countOf = ({ points }: { readonly points: readonly { readonly count: number }[] }): number =>
  sum(points.map(({ count }) => count));

const hasMessages = (count: number) => (page: Wire.HistoryPage) => page.messages.length === count;

/** Returns a function that gives readings a minute apart, which continue where the previous ones ended. */
function oldReadings(c: Context): () => Wire.ImportedReading[] {
  let time = Date.UTC(1980, 0);
  const next = (): Wire.ImportedReading => {
    time += MINUTE_MS;
    return { time, value: { power: c.below(3_000) } };
  };
  return () => Array.from({ length: c.size }, next);
}

/** Creates as many rules as the size says, each at the path that `pathOf` returns. */
function addRules(
  c: Context,
  pathOf: (nth: number) => string,
  ruleOf: (nth: number) => object,
): Promise<void> {
  c.atFeatureEnd(() => c.times((nth) => c.ask("DELETE", pathOf(nth))));
  return c.times((nth) => c.ask("PUT", pathOf(nth), ruleOf(nth)));
}

const addAlarmRules = (c: Context) =>
  addRules(
    c,
    (nth) => `/alarms/rule-${nth}`,
    (nth) => ({ filter: `${c.name}/${nth}/+`, when: HIGH }),
  );

const addRetentionRules = (c: Context) =>
  addRules(
    c,
    (nth) => `/retention?filter=${c.name}/${nth}/%23`,
    () => ({ age: "30d" }),
  );

export const readings: readonly Feature[] = [
  {
    name: "history",
    of: "messages",
    work: "read a topic's last 100 messages",
    size: HISTORY,
    http: (c) => c.get("/topics/meter/messages?last=100", hasMessages(100)),
    js: (c) => async () => (await collect(c.js.history("meter", { last: 100 }))).length === 100,
    cli: (c) => c.command("history meter --last 100", 100),
  },
  {
    name: "history-page",
    of: "messages",
    work: "read a topic's first messages",
    size: [100, "messages"],
    grows: true,
    http: (c) => c.get(`/topics/meter/messages?limit=${c.size}`, hasMessages(c.size)),
  },
  {
    name: "history-alarms",
    of: "messages",
    work: "read the last 100 messages of `tele/+/alarm`",
    size: DEVICES,
    http: (c) => c.get(`/messages?${ALARMS_QUERY}&last=100`, hasMessages(100)),
    js: (c) => async () => (await collect(c.js.history(ALARMS, { last: 100 }))).length === 100,
  },
  {
    name: "export",
    of: "messages",
    work: "export a topic",
    size: [1_000, "messages"],
    grows: true,
    prepare: (c) => c.publish(c.size),
    cli: (c) => c.command(`topics export ${c.topic}`, c.size),
  },
  {
    name: "series",
    of: "series",
    work: "aggregate all readings of a topic by the day",
    size: HISTORY,
    grows: true,
    http: (c) =>
      c.get<Wire.Series>("/topics/meter/series?field=power&step=1d", (series) => countOf(series) === c.size),
    js: (c) => async () => countOf(await c.js.series("meter", { field: "power", step: "1d" })) === c.size,
    cli: (c) => async () =>
      countOf(JSON.parse(await c.cli("series meter --field power --step 1d --json"))) === c.size,
  },
  {
    name: "series-last",
    of: "series",
    work: "aggregate a topic's last 1,000 readings",
    size: HISTORY,
    http: (c) =>
      c.get<Wire.Series>(
        "/topics/meter/series?field=power&step=1d&last=1000",
        (series) => countOf(series) === 1_000,
      ),
  },
  {
    name: "series-alarms",
    of: "series",
    work: "aggregate the 100 topics of `tele/+/alarm`",
    size: DEVICES,
    http: (c) =>
      c.get<Wire.SeriesList>(
        `/series?${ALARMS_QUERY}&field=power&step=1d`,
        ({ series }) => series.length === USED.alarms,
      ),
    js: (c) => async () =>
      (await c.js.seriesList(ALARMS, { field: "power", step: "1d" })).series.length === USED.alarms,
  },
  {
    name: "import",
    of: "series",
    work: "import old readings",
    size: IMPORTED,
    grows: true,
    http:
      (c, next = oldReadings(c)) =>
      async () =>
        (await c.ask<Wire.ImportResult>("POST", `${c.path}/imported`, { readings: next() })).added === c.size,
    js:
      (c, next = oldReadings(c)) =>
      async () =>
        (await c.js.imports.add(`${c.name}/js`, next())).added === c.size,
    cli:
      (c, next = oldReadings(c)) =>
      async () => {
        const rows = next().map(({ time }) => `${new Date(time).toISOString()},${c.below(3_000)}`);
        writeFileSync(join(c.directory, "old.csv"), ["time,power", ...rows].join("\n"));
        return (await c.cli(`import csv old.csv --topic ${c.name}/cli --json`)).includes(`"added":${c.size}`);
      },
  },
  {
    name: "imported",
    of: "series",
    work: "read imported readings",
    size: IMPORTED,
    grows: true,
    prepare: (c) => c.js.imports.add(c.topic, oldReadings(c)()),
    http: (c) =>
      c.get<Wire.ImportedReadingPage>(
        `${c.path}/imported?limit=1000`,
        ({ readings }) => readings.length === c.size,
      ),
  },
  {
    name: "alarm",
    of: "alarms",
    work: "raise and clear an alarm, and deliver both",
    size: RULES,
    prepare: addAlarmRules,
    async mqtt(c) {
      const [{ client, inbox }, topic] = [await c.mqtt(), `${c.name}/0/freezer`];
      await client.subscribeAsync(`$alarms/rule-0/${topic}`, { qos: 0 });
      return async () => {
        await client.publishAsync(topic, '{"power":9000}', { qos: 1 });
        const [raised] = await inbox.take();
        await client.publishAsync(topic, c.reading(), { qos: 1 });
        return raised !== (await inbox.take())[0];
      };
    },
  },
  {
    name: "alarm-rule",
    of: "alarms",
    work: "set and delete a rule for `tele/+/alarm`",
    size: DEVICES,
    http: (c) => async () => {
      const { topics } = await c.ask<Wire.AlarmChange>("PUT", "/alarms/high", { filter: ALARMS, when: HIGH });
      await c.ask("DELETE", "/alarms/high");
      return topics === USED.alarms;
    },
    js: (c) => async () => {
      const { topics } = await c.js.alarms.set("high", { filter: ALARMS, when: HIGH });
      await c.js.alarms.delete("high");
      return topics === USED.alarms;
    },
  },
  {
    name: "alarm-list",
    of: "alarms",
    work: "list the alarm rules",
    size: RULES,
    grows: true,
    prepare: addAlarmRules,
    http: (c) => c.get<Wire.Alarms>("/alarms", ({ alarms }) => alarms.length === c.size),
    js: (c) => async () => (await c.js.alarms.list()).length === c.size,
    cli: (c) => c.command("alarm ls --json", c.size),
  },
  {
    name: "retention-rule",
    of: "retention",
    work: "set and delete a rule for `tele/+/alarm`",
    size: DEVICES,
    http:
      (c, path = `/retention?filter=${encodeURIComponent(ALARMS)}`) =>
      async () => {
        const { topics } = await c.ask<Wire.RetentionChange>("PUT", path, { age: "30d" });
        await c.ask("DELETE", path);
        return topics === USED.alarms;
      },
    js: (c) => async () => {
      const { topics } = await c.js.retention.set(ALARMS, { age: "30d" });
      await c.js.retention.delete(ALARMS);
      return topics === USED.alarms;
    },
  },
  {
    name: "retention-list",
    of: "retention",
    work: "list the retention rules",
    size: RULES,
    grows: true,
    prepare: addRetentionRules,
    http: (c) => c.get<Wire.RetentionRules>("/retention", ({ rules }) => rules.length >= c.size),
    cli: (c) => c.command("retention ls", new RegExp(`${c.name}/${c.size - 1}/#`)),
  },
];
