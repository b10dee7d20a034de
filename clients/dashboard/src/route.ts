/** What is open is kept in the URL's fragment, so that it survives a reload and can be shared. Pure. */

import { pinsIn } from "./pins.js";
import { isRange, type Range } from "./ranges.js";

export const VIEWS = ["topics", "clients", "work", "cluster", "access"] as const;
export type View = (typeof VIEWS)[number];

/** Bookmarks of earlier releases have these names. */
const FORMER_VIEWS = {
  messages: "topics",
  connections: "clients",
  sessions: "clients",
  overview: "cluster",
  node: "cluster",
} as const satisfies Record<string, View>;
type FormerView = keyof typeof FORMER_VIEWS;
const isFormer = (name: string): name is FormerView => Object.hasOwn(FORMER_VIEWS, name);

export const ACCESS_PARTS = ["users", "grants", "limits", "issuers", "why"] as const;
export type AccessPart = (typeof ACCESS_PARTS)[number];

/** A text that the address lacks is "". */
export interface Route {
  readonly view: View;
  /** The topic or filter that is open. */
  readonly topic: string;
  /** The start of the stream: "" for live, `retained` for live after the retained messages, `earliest`, or an event id. */
  readonly from: string;
  /** The field that the topic's chart shows. */
  readonly field: string;
  /** These three are its kind, its unit, and the filter that gives it a line for each topic. */
  readonly kind: string;
  readonly unit: string;
  readonly lines: string;
  readonly range: Range | undefined;
  /** The charts of the first screen. */
  readonly pins: readonly string[];
  /** The id of the client that is open. */
  readonly client: string;
  /** The name of the consumer, webhook or bridge that is open. */
  readonly consumer: string;
  /** The text in the view's search box. */
  readonly search: string;
  readonly part: AccessPart | undefined;
  /** The order of a list. */
  readonly sort: string | undefined;
}

/** Reads `#/topics?topic=room%2F1&from=earliest`; an unknown view is the opening one. */
export function routeOf(hash: string): Route {
  const [, path = "", query = ""] = /^(?:#\/)?([^?]*)\??(.*)$/s.exec(hash) ?? [];
  const given = new URLSearchParams(query);
  const text = (name: string): string => given.get(name) ?? "";
  return {
    view: isFormer(path) ? FORMER_VIEWS[path] : (VIEWS.find((name) => name === path) ?? "topics"),
    // The former view of messages followed all topics unless it was given one.
    topic: text("topic") || (path === "messages" ? "#" : ""),
    from: text("from"),
    field: text("field"),
    kind: text("kind"),
    unit: text("unit"),
    lines: text("lines"),
    range: given.getAll("range").find(isRange),
    pins: pinsIn(given.getAll("pin")),
    client: text("client"),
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
  "range",
  "client",
  "consumer",
  "search",
  "part",
  "sort",
] as const;

/** The address of a view, for links. `hashOf(route.view, { ...route, topic })` changes one field. */
export function hashOf(view: View | FormerView, open: Partial<Omit<Route, "view">> = {}): string {
  const query = new URLSearchParams();
  for (const field of FIELDS) {
    const value = open[field];
    if (value !== undefined && value !== "") query.set(field, value);
  }
  for (const pin of open.pins ?? []) query.append("pin", pin);
  return `#/${isFormer(view) ? FORMER_VIEWS[view] : view}${query.size === 0 ? "" : `?${query}`}`;
}
