/**
 * `jangada doctor`: checks whether this machine can run a node with the given settings, and checks the health
 * of a running node.
 */

import { hasCode } from "../../../clients/js/src/base/errors.ts";
import { isSameOrReplacementId } from "../../../cluster/base/replacement-ids.ts";
import { ConfigError } from "../../base/errors.ts";
import type { ServeConfig } from "../../config/config.ts";
import { parseFlags } from "../../config/flags.ts";
import { localAddress, plainHost } from "../../config/hosts.ts";
import { toggle } from "../../config/kinds.ts";
import { joinPeer } from "../../config/peer-address.ts";
import { type CliCommand, optionsHelp, readArguments, shapesOf } from "../base/command.ts";
import { oneLine, print } from "../base/output.ts";
import { actAs, isAuthFailure } from "../remote/credentials.ts";
import { nodeUrl, urlOption } from "../remote/http.ts";
import { runningNode } from "../remote/local-nodes.ts";
import { clusterOf } from "../remote/node-facts.ts";
import { nodeOptions, selectNode } from "../remote/select-node.ts";
import { nodeConfig, settingOptions } from "../serve/serve.ts";
import { caFile, tlsOptions } from "../tls/client-tls.ts";
import { endpointOf } from "../tls/endpoint.ts";
import { examineDirectory, examineFilesAt } from "./data-examination.ts";
import { EXAMINATIONS, type Finding } from "./examinations.ts";
import { examineNode } from "./node-examination.ts";

const SIGNS: Readonly<Record<Finding["verdict"], string>> = { good: "ok  ", warning: "hm  ", bad: "bad " };
/** The timeout for probing whether a node is listening. Another program on the port may never respond. */
const PROBE_MS_MAX = 3_000;

const dataOptions = {
  "check-data": {
    kind: toggle(),
    help: "also verify every file in the data directory, and report corruption",
  },
};
/** The flags that may be combined with `--url`. */
const remoteOptions = { ...nodeOptions, ...dataOptions };

const options = {
  url: {
    ...urlOption,
    heading: "Flags besides those of jangada serve",
    help: "check only the node at this HTTP address, and not this machine; it can be combined with the flags below, --data-dir and --config",
  },
  ...dataOptions,
  user: nodeOptions.user,
  ...tlsOptions,
};

export const doctor: CliCommand = {
  name: "doctor",
  usage: "doctor [--url URL | flags of serve]",
  summary: "check this machine and a running node for problems",
  options: { ...settingOptions, ...options },
  details:
    () => `The command checks whether this machine can run a node: its ports, memory, limit of open files,
disk space, disk speed and clock. It reads the same flags, variables and file as jangada serve.

If a node responds at JANGADA_URL, or at the HTTP port of these settings, it also checks that node's
settings, and prints all problems of its cluster, as the dashboard does. With --tls-cert or an https
address, it checks the certificate's names, chain and expiry as a client would.

Each line begins with ok, hm (a warning) or bad (a critical problem). The exit code is 1 if any line
is bad, as it is when the node's problems cannot be read.

${optionsHelp(options)}`,
  async run(argv) {
    let isWell = true;
    for await (const { verdict, text } of findingsFor(argv)) {
      isWell &&= verdict !== "bad";
      await print(`${SIGNS[verdict]}${oneLine(text)}\n`);
    }
    return isWell ? 0 : 1;
  },
};

async function* findingsFor(argv: readonly string[]): AsyncGenerator<Finding> {
  const { flags, positionals } = parseFlags(argv, shapesOf({ ...settingOptions, ...options }));
  if (positionals.length > 0) throw new ConfigError("doctor accepts only flags");
  const words = (isWanted: (name: string) => boolean): string[] =>
    flags.filter(({ name }) => isWanted(name)).map(({ name, value }) => `--${name}=${value}`);
  if (flags.some(({ name }) => name === "url") && flags.some(({ name }) => !(name in remoteOptions)))
    throw new ConfigError("doctor takes --url or flags of serve, not both");
  const { "check-data": checksData, ...given } = readArguments(
    words((name) => name in remoteOptions),
    remoteOptions,
  ).options;
  if (given.url !== undefined) {
    const base = await selectNode(given);
    yield* await certificateAt(base);
    if (checksData) yield* examineFilesAt(base);
    yield* await examineNode(base);
    return;
  }
  const warnings: Finding[] = [];
  const config = await nodeConfig(
    words((name) => !(name in options)),
    (text) => warnings.push({ verdict: "warning", text }),
  );
  if (config === "help") return;
  yield* warnings;
  // Do not use the user's password or token to probe whether a node is running, because another program may
  // be listening on its port. Use only the secret that the node writes to its data directory, if any.
  actAs({ by: "directory", directory: config.dataDir });
  const own = await ownNode(config);
  // If the node is already running, its ports are rightly in use. Set them to 0, which the port check skips.
  const settings =
    own === null ? config : { ...config, mqttPort: 0, httpPort: 0, peerPort: 0, mqttsPort: 0, httpsPort: 0 };
  for (const examine of EXAMINATIONS) yield* await examine(settings);
  if (config.tlsCert !== null) {
    const { examineFiles } = await import("./tls-examination.ts");
    const running = own && localUrl(config.host, config.httpsPort);
    yield* examineFiles(config, caFile(given), running ? endpointOf(running).host : undefined);
  }
  // `plain` is the user's flags without the TLS ones. Use it to connect to `http://` URLs, for which
  // `selectNode` rejects TLS flags. The user may have given those only for the certificate checks.
  const { ca, cert, "cert-key": key, ...plain } = given;
  if (checksData) yield* examineDirectory(config.dataDir, (url) => selectNode({ ...plain, url }));
  if (own !== null) yield* await examineNode(await selectNode({ ...plain, url: own.href }), config.host);
  else if (process.env["JANGADA_URL"]) {
    const named = await selectNode(nodeUrl(undefined).protocol === "https:" ? given : plain);
    yield* await certificateAt(named);
    if (await runsAt(named)) yield* await examineNode(named);
  } else if (flags.every(({ name }) => name in remoteOptions)) {
    // No node was found on the configured HTTP port, but one may have been started with a different port.
    // Look for the address that a running node records in its data directory.
    const node = await runningNode(config.dataDir, joinPeer({ host: config.host, port: config.httpPort }));
    if (node !== undefined)
      yield* await examineNode(await selectNode({ ...plain, url: `http://${node.http}` }));
  }
}

async function certificateAt(base: URL): Promise<readonly Finding[]> {
  if (base.protocol !== "https:") return [];
  const { examineServed } = await import("./tls-examination.ts");
  return await examineServed(base);
}

/**
 * Returns the URL at which this machine reaches a listener, or `null` for an IPv6 address with a zone, which
 * a URL cannot represent.
 */
function localUrl(host: string, port: number): URL | null {
  const url = `http://${localAddress(joinPeer({ host, port }))}/`;
  return URL.canParse(url) ? new URL(url) : null;
}

/**
 * Returns the URL of the local node that is running with this HTTP port and node id, or `null` if there is
 * none.
 */
async function ownNode({ host, httpPort, nodeId, tlsCert }: ServeConfig): Promise<URL | null> {
  const url = httpPort === 0 ? null : localUrl(plainHost(host, tlsCert !== null), httpPort);
  return url !== null && (await runsAt(url, nodeId)) ? url : null;
}

/**
 * Returns whether a node (with `nodeId`, if given) is running at `base`. A node that is still starting or
 * requires authentication does not reveal its id, and is assumed to match.
 */
function runsAt(base: URL, nodeId?: string): Promise<boolean> {
  return clusterOf(base, true, PROBE_MS_MAX).then(
    (group) => nodeId === undefined || isSameOrReplacementId(group.nodeId, nodeId),
    (failure: unknown) => hasCode(failure, "not_ready") || isAuthFailure(failure),
  );
}
