/** The edits that a reader makes to a recipe: its addresses, the number of nodes, and the commented lines for public use. */
import { randomUUID } from "node:crypto";

/** The free ports that replace those in a recipe. */
export interface Ports {
  /** For HTTP, event streams and WebSockets. */
  readonly front: number;
  /** For plain MQTT, if the proxy serves it. */
  readonly mqtt: number;
  /** HTTP and MQTT of each node. */
  readonly nodes: readonly { readonly http: number; readonly mqtt: number }[];
}

const FRONT = 8000;
const FRONT_MQTT = 1886;
const FIRST_HTTP = 8080;
const FIRST_MQTT = 1883;

/** Replaces a recipe's ports, and removes the nodes that the test does not have. Throws if the recipe has an unknown port. */
export function placed(recipe: string, ports: Ports): string {
  const known = new Map([
    [FRONT, ports.front],
    [FRONT_MQTT, ports.mqtt],
  ]);
  for (const [index, { http, mqtt }] of ports.nodes.entries())
    known.set(FIRST_HTTP + index, http).set(FIRST_MQTT + index, mqtt);
  return withoutNodesFrom(recipe, ports.nodes.length).replace(/\b127\.0\.0\.1:(\d+)/g, (address, port) => {
    const here = known.get(Number(port));
    if (here === undefined) throw new Error(`the recipe names ${address}, which stands for nothing here`);
    return `127.0.0.1:${here}`;
  });
}

/** Removes all but the first `count` nodes from a proxy's configuration, whether it lists them on separate lines or on one. */
function withoutNodesFrom(recipe: string, count: number): string {
  const gone = [0, 1, 2].slice(count).flatMap((index) => [FIRST_HTTP + index, FIRST_MQTT + index]);
  if (gone.length === 0) return recipe;
  const address = new RegExp(` \\S*127\\.0\\.0\\.1:(${gone.join("|")})\\b`, "g");
  return recipe
    .split("\n")
    .map((line) => (line.includes(`:${FIRST_HTTP}`) ? line.replace(address, "") : line))
    .filter((line) => line.search(address) < 0)
    .join("\n");
}

/** Adapts a Compose load balancer's configuration to run outside a container, with local addresses and a unique socket name. */
export function uncontained(balancer: string): string {
  return balancer
    .replaceAll("abns@", `abns@${randomUUID()}-`)
    .replace(/node(\d):(?:8080|8443)/g, (_, node) => `127.0.0.1:${FIRST_HTTP + Number(node) - 1}`)
    .replace(/node(\d):(?:1883|8883)/g, (_, node) => `127.0.0.1:${FIRST_MQTT + Number(node) - 1}`)
    .replace(/bind :(8080|8443)/, `bind 127.0.0.1:${FRONT}`)
    .replace(/bind :(1883|8883)/, `bind 127.0.0.1:${FRONT_MQTT}`);
}

/** A certificate with its key, and a file that has both. */
export interface Certificate {
  readonly certificate: string;
  readonly key: string;
  readonly both: string;
}

/** Matches the comment that introduces commented-out lines for public use. It also says whether they replace the line above. */
const FOR_THE_WORLD = /^\s*# For the world(, in place of the line above|: a certificate|: origins)/;
const WAITING = /^(\s*)# (.+)$/;

/** Uncomments the lines for public use, and fills in the test's certificate and CORS origin. */
export function forTheWorld(
  recipe: string,
  { certificate, key, both }: Certificate,
  otherSite = "https://pages.example",
): string {
  const lines: string[] = [];
  let isWanted = false;
  for (const line of recipe.split("\n")) {
    const [, how] = FOR_THE_WORLD.exec(line) ?? [];
    const [, indent, waiting] = WAITING.exec(line) ?? [];
    if (how !== undefined) {
      isWanted = true;
      if (how.startsWith(", in place")) lines.pop();
    } else if (isWanted && waiting !== undefined) lines.push(`${indent}${waiting}`);
    else {
      isWanted = false;
      lines.push(line);
    }
  }
  return lines
    .join("\n")
    .replaceAll("/etc/jangada/fullchain-and-key.pem", both)
    .replaceAll("/etc/jangada/fullchain.pem", certificate)
    .replaceAll("/etc/jangada/key.pem", key)
    .replace("https://pages.example", otherSite)
    .replace(/(\*?:)?\b443\b/g, `127.0.0.1:${FRONT}`)
    .replace("broker.example", `https://127.0.0.1:${FRONT}`);
}
