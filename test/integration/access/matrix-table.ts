/** Lists which client may perform which action. The tables are written by hand from docs/reference/access-rules.md, not from the code. */

export const ACTS = [
  "connect",
  "publish",
  "retain",
  "will",
  "subscribe",
  "share",
  "retained",
  "replay",
  "history",
  "list",
  "manage",
  "$SYS",
  "metrics",
] as const;
export type Act = (typeof ACTS)[number];

/** Parses a table with a row per client and a column per action. `x` means permitted and `.` refused. */
function table(text: string): ReadonlyMap<string, ReadonlySet<string>> {
  const [head = [], ...rows] = text
    .trim()
    .split("\n")
    .map((line) => line.trim().split(/ +/));
  if (String(head) !== String(ACTS) || rows.some((row) => row.length !== ACTS.length + 1)) {
    throw new Error("a table of the matrix lacks a cell");
  }
  return new Map(
    rows.map(([name = "", ...cells]) => [name, new Set(head.filter((_, at) => cells[at] === "x"))]),
  );
}

/** What each client may do before the test revokes permissions. "nobody" is anonymous, and the last three have invalid credentials. */
export const BEFORE = table(`
           connect publish retain will subscribe share retained replay history list manage $SYS metrics
  nobody      x       x      x     x       x       x      x       x       x     x     .     .      .
  user        x       x      x     x       x       x      x       x       x     x     .     .      .
  group       x       x      x     x       x       x      x       x       x     x     .     .      .
  token       x       x      x     x       x       x      x       x       x     x     .     .      .
  admin       x       x      x     x       x       x      x       x       x     x     x     x      x
  monitor     x       .      .     .       .       .      .       .       .     .     .     x      x
  blocked     .       .      .     .       .       .      .       .       .     .     .     .      .
  expired     .       .      .     .       .       .      .       .       .     .     .     .      .
  foreign     .       .      .     .       .       .      .       .       .     .     .     .      .
`);

/** After the revocation, "user" can still write and "token" can still read. "group" and "admin" have left their groups. */
export const AFTER = table(`
           connect publish retain will subscribe share retained replay history list manage $SYS metrics
  nobody      .       .      .     .       .       .      .       .       .     .     .     .      .
  user        x       x      x     x       .       .      .       .       .     .     .     .      .
  group       x       .      .     .       .       .      .       .       .     .     .     .      .
  token       x       .      .     .       x       x      x       x       x     x     .     .      .
  admin       x       .      .     .       .       .      .       .       .     .     .     .      .
  monitor     x       .      .     .       .       .      .       .       .     .     .     .      .
  blocked     .       .      .     .       .       .      .       .       .     .     .     .      .
  expired     .       .      .     .       .       .      .       .       .     .     .     .      .
  foreign     .       .      .     .       .       .      .       .       .     .     .     .      .
`);

/** Describes an HTTP route: the permission that it needs, its status for a permitted client, and a harmless query and body to send. */
export type RouteRow = readonly [
  act: Act | readonly Act[] | { readonly all: readonly Act[] } | "public",
  status: number,
  query?: string,
  body?: unknown,
];

export function permits(acts: ReadonlySet<string>, rule: Exclude<RouteRow[0], "public">): boolean {
  if (typeof rule === "object" && "all" in rule) return rule.all.every((act) => acts.has(act));
  return [rule].flat().some((act) => acts.has(act));
}

const UNKNOWN_GROUP = "group=$share/unknown/unknown";

/** Lists every route. TOPIC and {name} are replaced by the client's topic and consumer. A DELETE gets names that do not exist. */
export const ROUTES: Readonly<Record<string, RouteRow>> = {
  "GET /healthz": ["public", 200],
  "GET /readyz": ["public", 200],
  "GET /openapi.json": ["public", 200],
  "GET /mqtt": ["public", 426],
  "GET /login": ["public", 200],
  "POST /login": ["public", 400, "", { user: [] }],
  "POST /logout": ["public", 204],
  "GET /pins": ["connect", 200],
  "PUT /pins": ["connect", 400, "", { pins: 1 }],
  "POST /tickets": ["subscribe", 201, "", { topics: ["TOPIC"] }],
  "POST /stream-key": ["manage", 200],
  "GET /node": ["connect", 200],
  "GET /topics": ["connect", 200, "limit=1"],
  "GET /tree": ["connect", 200, "limit=1"],
  "POST /topics/{topic}/messages": ["publish", 201, "", 1],
  "POST /topic/messages": ["publish", 201, "topic=TOPIC", 1],
  "POST /topics/{topic}/records": ["publish", 201, "", { payload: "1" }],
  "POST /topic/records": ["publish", 201, "topic=TOPIC", { payload: "1" }],
  "POST /topics/{topic}/requests": ["publish", 424, "timeout=1ms", 1],
  "POST /topic/requests": ["publish", 424, "topic=TOPIC&timeout=1ms", 1],
  "GET /delayed": ["connect", 200],
  "DELETE /delayed/all": ["connect", 200, "topic=TOPIC"],
  "DELETE /delayed": ["publish", 404, "topic=TOPIC&key=unknown"],
  "GET /topics/{topic}/messages": ["history", 200],
  "GET /topic/messages": ["history", 200, "topic=TOPIC"],
  "GET /topics/{topic}/stream": ["subscribe", 200],
  "GET /topic/stream": ["subscribe", 200, "topic=TOPIC"],
  "POST /stream": ["subscribe", 200, "", { topics: [{ topic: "TOPIC", since: "1m" }] }],
  "POST /streams": ["connect", 200, "", { streams: [{ topics: ["TOPIC"] }] }],
  "GET /stream": ["subscribe", 200, "topic=TOPIC"],
  "GET /topics/{topic}/retained": ["retained", 200],
  "GET /topic/retained": ["retained", 200, "topic=TOPIC"],
  "GET /topics/{topic}/retained/payload": ["retained", 200],
  "GET /topic/retained/payload": ["retained", 200, "topic=TOPIC"],
  "PATCH /topics/{topic}/retained": [{ all: ["retain", "retained"] }, 200, "", { a: 1 }],
  "PATCH /topic/retained": [{ all: ["retain", "retained"] }, 200, "topic=TOPIC", { a: 1 }],
  "POST /transactions": [
    { all: ["publish", "retained"] },
    201,
    "",
    { if: [{ topic: "TOPIC", absent: false }], publish: [{ topic: "TOPIC", payload: "1" }] },
  ],
  "GET /topics/{topic}/series": ["history", 200],
  "GET /topic/series": ["history", 200, "topic=TOPIC"],
  "POST /topics/{topic}/imported": [{ all: ["publish", "history"] }, 200, "", { readings: [] }],
  "POST /topic/imported": [{ all: ["publish", "history"] }, 200, "topic=TOPIC", { readings: [] }],
  "GET /topics/{topic}/imported": ["history", 200],
  "GET /topic/imported": ["history", 200, "topic=TOPIC"],
  "DELETE /topics/{topic}/imported": ["manage", 404],
  "DELETE /topic/imported": ["manage", 404, "topic=TOPIC"],
  "GET /imported": ["connect", 200],
  "GET /series": ["history", 200, "topic=TOPIC"],
  "GET /messages": ["history", 200, "topic=TOPIC&last=1"],
  "GET /retained": ["retained", 200, "topic=TOPIC"],
  "GET /topics/{topic}": ["list", 200],
  "GET /topic": ["list", 200, "topic=TOPIC"],
  "GET /presence/clients": ["metrics", 200],
  "PUT /presence/clients": ["manage", 200, "", { enabled: false }],
  "GET /consumers": ["metrics", 200],
  "GET /consumers/{name}": ["metrics", 200],
  // Each client may read the topics of its consumer, but is not a named worker.
  "POST /consumers/{name}/pull": ["manage", 200],
  "POST /consumers/{name}/ack": ["manage", 200, "", {}],
  "PUT /consumers/{name}": ["manage", 200, "", { filters: ["admin/kept/#"] }],
  "PATCH /consumers/{name}": ["manage", 200, "", { paused: false }],
  "DELETE /consumers/{name}": ["manage", 404],
  "POST /consumers/{name}/redrive": ["manage", 200],
  "POST /consumers/{name}/discard": ["manage", 200],
  "GET /consumers/{name}/failing": ["manage", 200],
  // Of these clients only the administrator may read $dead/.
  "GET /consumers/{name}/dead": ["manage", 200],
  "GET /consumers/{name}/jobs/{id}": ["manage", 404],
  "POST /consumers/{name}/jobs/{id}/redrive": ["manage", 404],
  "POST /consumers/{name}/jobs/{id}/discard": ["manage", 404],
  "POST /consumers/{name}/rotate": ["manage", 400],
  "POST /consumers/{name}/test": ["manage", 400],
  "POST /topics": ["manage", 409, "", { name: "admin/kept/a" }],
  "PATCH /topics/{topic}": ["manage", 200, "", { retention: {} }],
  "PATCH /topic": ["manage", 200, "topic=TOPIC", { retention: {} }],
  "DELETE /topics/{topic}": ["manage", 404],
  "DELETE /topic": ["manage", 404, "topic=TOPIC"],
  "DELETE /topics": ["manage", 200, "prefix=none/"],
  "GET /retention": ["metrics", 200],
  "GET /retention/why": ["metrics", 200, "topic=TOPIC"],
  "GET /retention/preview": ["manage", 404, "topic=none"],
  "POST /removals/count": ["manage", 400],
  "POST /retention/apply": ["manage", 200],
  "PUT /retention": ["manage", 200, "filter=ruled/%23", { age: "1h" }],
  "DELETE /retention": ["manage", 404, "filter=none/%23"],
  "GET /schemas": ["metrics", 200],
  "PUT /schemas": ["manage", 200, "filter=checked/%23", { type: "number" }],
  "POST /schemas": ["manage", 200, "", { schemas: [{ filter: "checked/#", schema: { type: "number" } }] }],
  "DELETE /schemas": ["manage", 404, "filter=none/%23"],
  "POST /schemas/check": ["manage", 200, "filter=checked/%23", { type: "number" }],
  "GET /alarms": ["manage", 200],
  "GET /alarms/{name}": ["manage", 404],
  "PUT /alarms/{name}": ["manage", 200, "dryRun=true", { filter: "#", silent: "1h" }],
  "DELETE /alarms/{name}": ["manage", 404],
  "POST /alarms/{name}/mute": ["manage", 404, "", { for: "1h" }],
  "POST /alarms/{name}/forget": ["manage", 404, "", { topic: "TOPIC" }],
  "GET /overview": ["metrics", 200],
  "GET /metrics": ["metrics", 200],
  "GET /shares": ["metrics", 200],
  "PUT /shares": ["manage", 200, "name=spare", { order: "topic" }],
  // The monitor may not read this filter.
  "GET /share": ["manage", 404, UNKNOWN_GROUP],
  "PUT /share": ["manage", 400, UNKNOWN_GROUP, { from: "nowhere" }],
  "PATCH /share": ["manage", 404, UNKNOWN_GROUP, {}],
  "DELETE /share": ["manage", 404, UNKNOWN_GROUP],
  "GET /share/failing": ["manage", 404, UNKNOWN_GROUP],
  // Of these clients only the administrator may read $dead/, or learn that the group does not exist.
  "GET /share/dead": ["manage", 404, UNKNOWN_GROUP],
  "GET /share/jobs/{id}": ["manage", 404, UNKNOWN_GROUP],
  "POST /share/jobs/{id}/redrive": ["manage", 404, UNKNOWN_GROUP],
  "POST /share/jobs/{id}/discard": ["manage", 404, UNKNOWN_GROUP],
  "POST /share/redrive": ["manage", 404, UNKNOWN_GROUP],
  "POST /share/discard": ["manage", 404, UNKNOWN_GROUP],
  "GET /sessions": ["metrics", 200],
  "GET /sessions/{id}": ["metrics", 404],
  "GET /session": ["metrics", 404, "id=unknown"],
  "GET /clients": ["metrics", 200],
  "GET /client": ["metrics", 200, "id=unknown"],
  "GET /clients/{id}": ["metrics", 200],
  "GET /cluster/clients": ["metrics", 200],
  "GET /trace": ["metrics", 400],
  "GET /cluster": ["metrics", 200],
  "DELETE /sessions/{id}": ["manage", 404],
  "DELETE /clients/{id}": ["manage", 404],
  "DELETE /session": ["manage", 404, "id=unknown"],
  "DELETE /client": ["manage", 404, "id=unknown&edge=mqtt"],
  "POST /cluster/check": ["manage", 200, "", {}],
  "POST /cluster/members": ["manage", 400, "", {}],
  "DELETE /cluster/members/{id}": ["manage", 404],
  "POST /cluster/members/{id}/promote": ["manage", 404],
  "POST /cluster/leader": ["manage", 404, "", { id: "9" }],
  "POST /backup": ["manage", 200],
  "GET /backup/estimate": ["manage", 200],
  "POST /backup/failure": ["manage", 204, "", { cause: "a test" }],
  "POST /backup/confirm": ["manage", 204],
  "POST /erasure": ["manage", 400, "through=999999999"],
  "GET /damage": ["manage", 200],
  "POST /damage/check": ["manage", 200],
  "POST /damage/give-up": ["manage", 409, "", { nodeId: "9", path: "none", messages: 1 }],
  "GET /access": ["manage", 200],
  "PUT /access": [
    "manage",
    200,
    "dryRun=true",
    { users: [{ name: "admin", groups: ["@admins"], blocked: false }], grants: [], limits: [], issuers: [] },
  ],
  "POST /access/import": ["manage", 400, "", { acl: "no such line" }],
  "GET /access/users": ["manage", 200],
  "POST /access/users": ["manage", 409, "", { name: "root" }],
  "PATCH /access/users": ["manage", 200, "name=spare", { blocked: true }],
  "DELETE /access/users": ["manage", 404, "name=unknown"],
  "GET /access/grants": ["manage", 200],
  "POST /access/grants": ["manage", 201, "", { to: "spare", rights: ["read"], filter: "a" }],
  "DELETE /access/grants": ["manage", 404, "to=spare&rights=read&filter=b"],
  "GET /access/deny": ["manage", 200],
  "POST /access/deny": ["manage", 201, "", { to: "spare", rights: ["read"], filter: "a" }],
  "DELETE /access/deny": ["manage", 404, "to=spare&rights=read&filter=b"],
  "GET /access/limits": ["manage", 200],
  "PATCH /access/limits": ["manage", 200, "to=spare", { connections: 1 }],
  "GET /access/issuers": ["manage", 200],
  "PUT /access/issuers": ["manage", 400, "name=spare", { audience: "a", algorithms: ["RS256"] }],
  "PATCH /access/issuers": ["manage", 404, "name=spare", { allowDelayed: true }],
  "DELETE /access/issuers": ["manage", 404, "name=spare"],
  "GET /access/revocations": ["manage", 200],
  "POST /access/revocations": ["manage", 201, "", { issuer: "issuer", id: "spare" }],
  "DELETE /access/revocations": ["manage", 404, "issuer=issuer&id=unknown"],
  "GET /access/revoked-certificates": ["manage", 200],
  "POST /access/revoked-certificates": ["manage", 400, "", { certificates: [{ serial: "01" }] }],
  "DELETE /access/revoked-certificates": ["manage", 404, "serial=01"],
  "GET /access/why": ["manage", 200, "user=user&right=read&topic=a"],
  "GET /access/usage": ["manage", 200],
};

/** Matches the routes that also take their topic with unencoded slashes. They are tried in both spellings. */
export const TAKES_SLASHES = /\{topic\}\/(messages|stream|retained)$/;

/** Gives each MQTT packet type the permissions that apply to it, and a sample MQTT 5.0 packet in hex. */
export const PACKETS: Readonly<
  Record<string, readonly [rule: readonly Act[] | "only servers send it", hex: string]>
> = {
  Connect: [["connect", "will", "replay"], "100d00044d51545405020000000000"],
  Connack: ["only servers send it", "2003000000"],
  Publish: [["publish", "retain"], "320e00086e6f626f64792f7000010031"],
  Puback: [["connect"], "40020001"],
  Pubrec: [["connect"], "50020001"],
  Pubrel: [["connect"], "62020001"],
  Pubcomp: [["connect"], "70020001"],
  Subscribe: [["subscribe", "share", "retained", "$SYS"], "820700010000012301"],
  Suback: ["only servers send it", "900400010000"],
  Unsubscribe: [["connect"], "a206000100000123"],
  Unsuback: ["only servers send it", "b00400010000"],
  Pingreq: [["connect"], "c000"],
  Pingresp: ["only servers send it", "d000"],
  Disconnect: [["will"], "e00104"],
  Auth: [["connect"], "f000"],
};
