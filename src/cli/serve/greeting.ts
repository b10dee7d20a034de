/**
 * Formats the banner that a node prints on a terminal when it is ready: its addresses, and example commands
 * to paste.
 */

import { realpathSync } from "node:fs";
import { networkInterfaces } from "node:os";
import { basename, delimiter, dirname, relative, resolve } from "node:path";
import { quoted } from "../../../common/format.ts";
import { version } from "../../base/runtime/package.ts";
import type { ServeConfig } from "../../config/config.ts";
import { localAddress } from "../../config/hosts.ts";
import type { RunningNode } from "../../node/node.ts";
import { oneLine } from "../base/output.ts";
import { DEFAULT_URL } from "../remote/http.ts";
import { DEFAULT_DIRECTORY } from "../remote/local-nodes.ts";

/**
 * Returns the banner line with this machine's external IPv4 addresses, or no lines unless the node listens on
 * all interfaces.
 */
export function networkLines(listening: string, interfaces = networkInterfaces()): readonly string[] {
  if (localAddress(listening) === listening) return [];
  const addresses = Object.values(interfaces)
    .flat()
    .flatMap((one) => (one?.family === "IPv4" && !one.internal ? [one.address] : []));
  return addresses.length === 0 ? [] : [`  Network    other machines reach it at ${addresses.join(", ")}`];
}

/**
 * Returns what the user must type to run this CLI in another terminal, such as `jangada` or `npx jangada`.
 * `script` is the CLI's entry file, `folder` is the working directory, and `path` is the value of the PATH
 * variable.
 */
export function programWords(script: string, folder: string, path: string): string {
  // Suggest `npx jangada` only if Jangada is installed in this folder's node_modules. Anywhere else, npx
  // might download a package of that name instead of running this program.
  if (script === resolve(folder, "node_modules/.bin/jangada")) return "npx jangada";
  // Ignore `.bin` directories in PATH: npm adds them only for its own child processes, so another terminal
  // lacks them.
  const isOnPath = path.split(delimiter).includes(dirname(script)) && basename(dirname(script)) !== ".bin";
  if (isOnPath) return quoted(basename(script));
  const file = realpathSync(script);
  const inFolder = relative(folder, file);
  return `node ${quoted(inFolder.startsWith("..") ? file : inFolder)}`;
}

export function greeting(
  { nodeId, http, mqtt, tls, peer }: RunningNode,
  { dataDir, edgeOf }: Pick<ServeConfig, "dataDir" | "edgeOf">,
): string {
  const isEdge = edgeOf.length > 0;
  const program = programWords(process.argv[1] ?? "", process.cwd(), process.env["PATH"] ?? "");
  const url = `http://${localAddress(http)}`;
  const urlFlag = url === DEFAULT_URL && !process.env["JANGADA_URL"] ? "" : ` --url ${quoted(url)}`;
  // Add `--data-dir` to the example commands in the startup banner, unless the node is an edge or uses the
  // default directory. Those commands authenticate with a secret that they read from the node's data
  // directory.
  const isDefault = isEdge || resolve(dataDir) === resolve(DEFAULT_DIRECTORY);
  const flag = isDefault ? urlFlag : `${urlFlag} --data-dir ${quoted(dataDir)}`;
  const lines = [
    "",
    `Jangada ${version()} is ready (node ${nodeId}). Ctrl-C stops it.`,
    "",
    `  Dashboard  ${url}/`,
    `  MQTT       mqtt://${localAddress(mqtt)}`,
    ...(tls === null
      ? []
      : [
          `  HTTPS      https://${localAddress(tls.https)}/`,
          ...(tls.mqtts === null ? [] : [`  MQTTS      mqtts://${localAddress(tls.mqtts)}`]),
          `  TLS names  ${tls.names.join(", ")}`,
        ]),
    ...networkLines(mqtt),
    ...(peer === null ? [] : [`  Peer port  ${peer}`]),
    isEdge ? `  Edge of    ${edgeOf.join(", ")}` : `  Data       ${resolve(dataDir)}`,
    "",
    "Try it from another terminal in this folder:",
    "",
    `  ${program} pub room/1 hello${flag}`,
    `  ${program} sub 'room/#' --from earliest${flag}`,
    `  ${program} help`,
    "",
  ];
  return lines.map((line) => `${oneLine(line)}\n`).join("");
}
