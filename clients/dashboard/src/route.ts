/**
 * Pure functions that read and write the navigation state. It is stored in the URL fragment, so that it
 * survives a reload and can be shared.
 */

import { pinsIn } from "./pins.ts";
import { isRange, type Range } from "./ranges.ts";

export const VIEWS = [
  "topics",
  "alarms",
  "retention",
  "schemas",
  "clients",
  "work",
  "cluster",
  "access",
] as const;
export type View = (typeof VIEWS)[number];

export const TITLES: Readonly<Record<View, string>> = {
  topics: "Topics",
  alarms: "Alarms",
  retention: "Retention",
  schemas: "Schemas",
  clients: "Clients",
  work: "Work",
  cluster: "Cluster",
  access: "Access",
};

export const ACCESS_PARTS = ["users", "grants", "limits", "issuers", "revocations", "why"] as const;
export type AccessPart = (typeof ACCESS_PARTS)[number];

/** The navigation state parsed from the URL fragment. A required string field is "" if the URL omits it. */
export interface Route {
  readonly view: View;
  /** The selected topic or filter. */
  readonly topic: string;
  /**
   * Where the message list starts: "" for recent messages, `now` for new messages only, `retained` for the
   * retained messages, `earliest`, or an event id.
   */
  readonly from: string;
  /** The payload field that the topic's chart plots. */
  readonly field: string;
  /**
   * The settings of the selected topic's chart:
   * - `kind`: "reading" (such as a temperature), "counter" (a running total), "sum" (an amount for each
   *   interval) or "state" (such as on/off).
   * - `unit`: the text shown after each value.
   * - `lines`: a topic filter. The chart gets one line for each matching topic.
   * - `title`, `also`, `where`, `time`, `meter`, `maxIncrease`, `hold`, `bars` and `factor`: see `ChartSpec`.
   */
  readonly kind: string;
  readonly unit: string;
  readonly lines: string;
  readonly title: string;
  readonly also: readonly string[];
  readonly where: string;
  readonly time: string;
  readonly meter: string;
  readonly maxIncrease: string;
  readonly hold: string;
  readonly bars: string;
  readonly factor: string;
  readonly range: Range | undefined;
  /** The pinned charts to show on the home page. */
  readonly pins: readonly string[];
  /** The id of the selected client. */
  readonly client: string;
  /** The event id of the message whose trace the Clients tab shows. */
  readonly trace: string;
  /** The name of the selected consumer, webhook, bridge or shared subscription. */
  readonly consumer: string;
  /** The text in the view's search box. */
  readonly search: string;
  readonly part: AccessPart | undefined;
  /** The key by which the view's list is sorted. */
  readonly sort: string | undefined;
}

/**
 * Parses a URL fragment such as `#/topics?topic=room%2F1&from=earliest`. An unknown view falls back to the
 * Topics tab.
 */
export function routeOf(hash: string): Route {
  const [, path = "", query = ""] = /^(?:#\/)?([^?]*)\??(.*)$/s.exec(hash) ?? [];
  const given = new URLSearchParams(query);
  const text = (name: string): string => given.get(name) ?? "";
  return {
    view: VIEWS.find((name) => name === path) ?? "topics",
    topic: text("topic"),
    from: text("from"),
    field: text("field"),
    kind: text("kind"),
    unit: text("unit"),
    lines: text("lines"),
    title: text("title"),
    also: given.getAll("also"),
    where: text("where"),
    time: text("time"),
    meter: text("meter"),
    maxIncrease: text("maxIncrease"),
    hold: text("hold"),
    bars: text("bars"),
    factor: text("factor"),
    range: given.getAll("range").find(isRange),
    pins: pinsIn(given.getAll("pin")),
    client: text("client"),
    trace: text("trace"),
    consumer: text("consumer"),
    search: text("search"),
    part: ACCESS_PARTS.find((name) => name === given.get("part")),
    sort: given.get("sort") ?? undefined,
  };
}

const FIELDS = [
  "topic",
  "from",
  "field",
  "kind",
  "unit",
  "lines",
  "title",
  "where",
  "time",
  "meter",
  "maxIncrease",
  "hold",
  "bars",
  "factor",
  "range",
  "client",
  "trace",
  "consumer",
  "search",
  "part",
  "sort",
] as const;

/**
 * Returns the URL fragment that links to a view. To change one field of the current route, call
 * `hashOf(route.view, { ...route, topic })`.
 */
export function hashOf(view: View, open: Partial<Omit<Route, "view">> = {}): string {
  const query = new URLSearchParams();
  for (const field of FIELDS) {
    const value = open[field];
    if (value !== undefined && value !== "") query.set(field, value);
  }
  for (const field of open.also ?? []) query.append("also", field);
  for (const pin of open.pins ?? []) query.append("pin", pin);
  return `#/${view}${query.size === 0 ? "" : `?${query}`}`;
}
