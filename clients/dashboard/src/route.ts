/** The current view is kept in the URL's fragment, so that it survives a reload and can be shared. Pure. */

export const VIEWS = [
  "overview",
  "messages",
  "topics",
  "connections",
  "sessions",
  "cluster",
  "node",
  "access",
] as const;
export type View = (typeof VIEWS)[number];

export const ACCESS_PARTS = ["users", "grants", "limits", "issuers", "why"] as const;
export type AccessPart = (typeof ACCESS_PARTS)[number];

export interface Route {
  /** `undefined` for the opening page, which depends on the login. */
  readonly view: View | undefined;
  /** Topic or filter that is followed. */
  readonly topic: string;
  /** The start of the stream: "" for live, `retained` for live after the retained messages, `earliest`, or an event id. */
  readonly from: string;
  readonly part: AccessPart | undefined;
  /** The order of a list. */
  readonly sort: string | undefined;
}

/** Reads `#/messages?topic=room%2F1&from=earliest`; anything else is the opening page. */
export function routeOf(hash: string): Route {
  const [path = "", query = ""] = hash.replace(/^#\//, "").split("?");
  const given = new URLSearchParams(query);
  const view = VIEWS.find((name) => name === path) ?? (given.has("topic") ? "messages" : undefined);
  const part = ACCESS_PARTS.find((name) => name === given.get("part"));
  const sort = given.get("sort") ?? undefined;
  return { view, part, sort, topic: given.get("topic") || "#", from: given.get("from") ?? "" };
}

/** The address of a view, for links. */
export function hashOf(view: View, { topic, from, part, sort }: Partial<Omit<Route, "view">> = {}): string {
  const query = new URLSearchParams();
  if (topic !== undefined && topic !== "#") query.set("topic", topic);
  if (from !== undefined && from !== "") query.set("from", from);
  if (part !== undefined) query.set("part", part);
  if (sort !== undefined) query.set("sort", sort);
  return `#/${view}${query.size === 0 ? "" : `?${query}`}`;
}
