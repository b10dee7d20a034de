/**
 * Adds advice to the import report for users of mosquitto-go-auth and mosquitto-auth-plug. These plugins
 * check passwords with an HTTP service or a database.
 *
 * Jangada can also check passwords with an HTTP service (`login-url`), but uses a different request format.
 * The import leaves that setting to the user, so that no passwords are sent to a service that has not been
 * adapted yet.
 */
import type { ConfLine, Section, VerdictKind } from "../conf/line.ts";
import { PLUGIN_OPTION } from "../conf/options.ts";

const EXPECTED_RESPONSE =
  '{"user": NAME, "grants": [{"right": "read", "filter": FILTER}]} to accept a client, and status 403 to refuse it';
const MANUAL = "docs/security/logins.md has an example";

/**
 * The import report's advice for the `auth_opt_http_*` options of mosquitto's authentication plugins. Each
 * row has a pattern for the option's name, an outcome such as "dropped", and the text to print. The texts
 * never include the option's value, because a URL may contain a secret.
 */
const OF_HTTP: readonly (readonly [RegExp, VerdictKind, string])[] = [
  [/^http_(host|ip|port|with_tls)$/, "differs", "it is a part of --login-url"],
  [
    /^http_getuser_uri$/,
    "differs",
    "it is the path of --login-url; the route gets user and clientId for username and clientid, and a status of 200 alone lets no one in",
  ],
  [
    /^http_aclcheck_uri$/,
    "dropped",
    "a node does not ask about each message; put the user's permissions into the login service's response as grants of read or write",
  ],
  [
    /^http_superuser_uri$/,
    "dropped",
    "a login service makes no administrator; respond to a superuser's login with the grants read and write on #, and read on $SYS/#",
  ],
  [
    /^http_(params_mode|response_mode|method)$/,
    "dropped",
    "a node always sends a POST with JSON, and needs JSON as the response",
  ],
  [/^http_timeout$/, "differs", "give it as --login-timeout, with a unit"],
  [
    /^http_verify_peer$/,
    "differs",
    "a node always checks the service's certificate; name a private authority with --login-ca",
  ],
  [
    /^http_(basic_auth_key|\w+_params)$/,
    "differs",
    "a node proves itself with --login-secret-file, which it sends as a bearer token",
  ],
  [/^(cache|auth_cache_?seconds)$/, "differs", "a node remembers a login for the time of --login-cache"],
];

const keyOf = ({ option }: ConfLine): string => PLUGIN_OPTION.exec(option)?.[1] ?? "";

/**
 * Adds migration advice to the import report for each backend (HTTP, JWT and so on) of mosquitto-go-auth or
 * mosquitto-auth-plug. `loader` is the mosquitto.conf line that loads the plugin. These plugins are
 * recognized by their `backends` option. Without that option, does nothing and returns false.
 */
export function addBackendVerdicts(loader: ConfLine, options: Section): boolean {
  const listed = options.lines.findLast((line) => keyOf(line) === "backends");
  if (listed === undefined) return false;
  const backends = listed.value.split(",").map((name) => name.trim());
  for (const backend of backends) loader.addVerdict("dropped", remedyFor(backend));
  if (!backends.includes("http")) return true;
  for (const line of options.lines) {
    const [, kind, detail] = OF_HTTP.find(([pattern]) => pattern.test(keyOf(line))) ?? [];
    if (kind !== undefined && detail !== undefined) line.addVerdict(kind, detail);
  }
  return true;
}

function remedyFor(backend: string): string {
  if (backend === "http")
    return `the users of the HTTP backend cannot log in until you start the node with --login-url, and the service there takes a POST with the JSON {user, password, clientId} and responds with ${EXPECTED_RESPONSE}; ${MANUAL}`;
  if (backend === "jwt")
    return "the tokens of the JWT backend log in once you add their key with jangada issuer add, or let --login-url check them";
  if (backend === "files")
    return "the files backend is not read; jangada access import --acl FILE takes its ACL, and jangada user add its users";
  return `a node loads no plugins and reads no database; to keep the users there, let --login-url ask a small service that looks them up and responds with ${EXPECTED_RESPONSE}; ${MANUAL}`;
}
