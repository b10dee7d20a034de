/**
 * Commands and files of the pages as they run here: their ports and machines become free ports of this one, `npx jangada` the built program.
 * The rest is run as it is written. Pure.
 */

/** Where ports of the pages are: 8080 is `http`, 8081 the next one, and so on. */
export interface Ports {
  readonly mqtt: number;
  readonly http: number;
  readonly peer: number;
  /** A mosquitto at a remote site. */
  readonly edge: number;
  /** What stands in front of the nodes. */
  readonly front: number;
}

/** So many ports follow each of them. */
export const PORTS_EACH = 5;

const DOCUMENTED: readonly (readonly [keyof Ports, number])[] = [
  ["mqtt", 1883],
  ["http", 8080],
  ["peer", 7001],
  ["edge", 1888],
  ["front", 8000],
];

/** The port that stands for a documented one. */
function portFor(ports: Ports, documented: number, machine = 1): number {
  for (const [what, first] of DOCUMENTED) {
    const place = documented - first + machine - 1;
    if (place >= 0 && place < PORTS_EACH) return ports[what] + place;
  }
  throw new Error(`the pages use port ${documented}, which stands for nothing here`);
}

/** Machine N of the pages is 10.0.0.N, this one is the first. */
function address(ports: Ports, host: string, port: string): string {
  const machine = host.startsWith("10.") ? Number(host.split(".")[3]) : 1;
  return `127.0.0.1:${portFor(ports, Number(port), machine)}`;
}

/** Flags that a node on a machine of its own does without: it has the ports to itself, and its own directory. */
function nodeFlags(text: string, ports: Ports): string {
  // An edge has no id, and gets the machine after those of three members.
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

/** What is run for a command of the pages. `dist` is where the built program is. */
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
    // In the foreground and with its own files beside the others: so it ends with the rest.
    .replace(/^nginx -p \/tmp/, "nginx -p . -g 'daemon off; pid nginx.pid; error_log stderr notice;'")
    .replace(
      /^npm run cluster$/,
      `node ${dist}/load/local-cluster/main.js --mqtt-port ${ports.mqtt} --http-port ${ports.http} --peer-port ${ports.peer}`,
    );
  const ofNode = /^npx jangada serve\b/.test(here) ? nodeFlags(here, ports) : here;
  return ofNode.replace(/^npx jangada\b/, `node ${dist}/jangada.js`);
}

/** A file of docs/recipes, as it is given to its program. */
export function translatedFile(name: string, text: string, ports: Ports): string {
  const here = text
    .replace(/\b(127\.0\.0\.1):(\d+)/g, (_, host, port) => address(ports, host, port))
    .replace(/^listener (\d+)/m, (_, port) => `listener ${portFor(ports, Number(port))}`);
  // Otherwise it listens at a port that this machine may need.
  return name === "Caddyfile" ? `{\n\tadmin off\n}\n${here}` : here;
}
