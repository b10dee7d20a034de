/**
 * Adapts the docs' commands and files to this machine. Their ports and hosts become free local ports, and `npx
 * jangada` becomes the built program. Everything else runs as written.
 */

/** The local ports that replace the documented ones: 8080 becomes `http`, 8081 becomes `http + 1`, and so on. */
export interface Ports {
  readonly mqtt: number;
  readonly http: number;
  readonly peer: number;
  /** A mosquitto at a remote site. */
  readonly edge: number;
  /** The reverse proxy in front of the nodes. */
  readonly front: number;
}

/** The number of consecutive ports reserved for each kind. */
export const PORTS_EACH = 5;

const DOCUMENTED: readonly (readonly [keyof Ports, number])[] = [
  ["mqtt", 1883],
  ["http", 8080],
  ["peer", 7001],
  ["edge", 1888],
  ["front", 8000],
];

/** Returns the local port that replaces a documented one. */
function portFor(ports: Ports, documented: number, machine = 1): number {
  for (const [what, first] of DOCUMENTED) {
    const place = documented - first + machine - 1;
    if (place >= 0 && place < PORTS_EACH) return ports[what] + place;
  }
  throw new Error(`the pages use port ${documented}, which stands for nothing here`);
}

/** In the docs, machine N is 10.0.0.N, and 127.0.0.1 is machine 1. */
function address(ports: Ports, host: string, port: string): string {
  const machine = host.startsWith("10.") ? Number(host.split(".")[3]) : 1;
  return `127.0.0.1:${portFor(ports, Number(port), machine)}`;
}

/** Adds the port and directory flags that a node would not need on a machine of its own. */
function nodeFlags(text: string, ports: Ports): string {
  // An edge has no id, so it counts as machine 4, after the three members.
  const machine = Number(/--node-id (\d+)/.exec(text)?.[1] ?? (text.includes("--edge-of") ? 4 : 1));
  const missing = [
    ["--mqtt-port", portFor(ports, 1883, machine)],
    ["--http-port", portFor(ports, 8080, machine)],
    ["--data-dir", `machine-${machine}`],
  ] as const;
  const added = missing.filter(([flag]) => !text.includes(flag)).map(([flag, value]) => ` ${flag} ${value}`);
  return text
    .replace(/--(mqtt|http)-port (\d+)/g, (_, what, port) => `--${what}-port ${portFor(ports, Number(port))}`)
    .replace(/(?:--peer-host 10\.0\.0\.(\d+) )?--peer-port (\d+)/, (_, host, port) => {
      const flag = `--peer-port ${portFor(ports, Number(port), Number(host ?? 1))}`;
      return host === undefined ? flag : `--peer-host 127.0.0.1 ${flag}`;
    })
    .replace("--host 0.0.0.0", "--host 127.0.0.1")
    .concat(...added);
}

/** Returns the command to run in place of a documented one. `dist` is the built program's directory. */
export function translated(text: string, ports: Ports, dist: string): string {
  const here = text
    .replace(/\b(127\.0\.0\.1|10\.0\.0\.\d+):(\d+)/g, (_, host, port) => address(ports, host, port))
    .replace(/^npm start --/, "npx jangada serve")
    .replace(/^docker compose -f /, `docker compose -f ${dist}/../`)
    .replace(/^(mosquitto_\w+ -p) (\d+)/, (_, before, port) => `${before} ${portFor(ports, Number(port))}`)
    .replace(/^(mosquitto_\w+\b)(?! -p)/, (program) => `${program} -p ${ports.mqtt}`)
    .replace(/^cp data\/.*/, (copying) => copying.replaceAll("data/", "machine-1/"))
    // The tutorial counts slowly only to give its reader time to kill a node.
    .replace("; sleep 0.1;", ";")
    // Run nginx in the foreground with its files in the test directory, so that it stops with the test.
    .replace(/^nginx -p \/tmp/, "nginx -p . -g 'daemon off; pid nginx.pid; error_log stderr notice;'")
    .replace(
      /^npm run cluster$/,
      `node ${dist}/../load/local-cluster/main.ts --mqtt-port ${ports.mqtt} --http-port ${ports.http} --peer-port ${ports.peer}`,
    );
  const ofNode = /^npx jangada serve\b/.test(here) ? nodeFlags(here, ports) : here;
  return ofNode.replace(/(?<=^(?:\w+=\S+ )?|\| )npx jangada\b/g, `node ${dist}/jangada.js`);
}

/** Adapts a file from docs/recipes to the local ports. */
export function translatedFile(name: string, text: string, ports: Ports): string {
  const here = text
    .replace(/\b(127\.0\.0\.1):(\d+)/g, (_, host, port) => address(ports, host, port))
    .replace(/^listener (\d+)/m, (_, port) => `listener ${portFor(ports, Number(port))}`);
  // Otherwise Caddy's admin endpoint listens on a port that may be in use.
  return name === "Caddyfile" ? `{\n\tadmin off\n}\n${here}` : here;
}
