/** The flags of `jangada import`. */
import { oneOf, path, printable, text, toggle } from "../../config/kinds.ts";
import { type Given, repeatable } from "../base/command.ts";
import { nodeOptions } from "../remote/select-node.ts";
import { influxOptions } from "./influx/options.ts";
import { csvOptions, readingOptions } from "./readings/options.ts";

export const mosquittoOptions = {
  out: {
    kind: path("FILE"),
    heading: "Importing from mosquitto",
    help: "the settings file to write (default: the file of --config, or jangada.yaml)",
  },
  from: {
    kind: text("URL"),
    help: "copy the retained messages from the mosquitto at this address: mqtt://USER@HOST:PORT, or the same with mqtts, ws or wss",
  },
  "from-password-file": {
    kind: path("FILE"),
    help: "the file with the password for --from; - reads standard input (default: a prompt)",
  },
  "from-ca": {
    kind: path("FILE"),
    help: "for --from, trust this CA instead of mosquitto's cafile and the public CAs",
  },
  "from-cert": { kind: path("FILE"), help: "for --from, authenticate with this client certificate" },
  "from-key": {
    kind: path("FILE"),
    help: "the private key of --from-cert; not needed if the key is in the certificate's file or in NAME.key beside it",
  },
  replace: {
    kind: toggle(),
    help: "overwrite passwords, bridges and retained messages on the node if mosquitto's differ, and restore removed users and grants",
  },
  accept: repeatable(
    printable("OPTION"),
    "import although the lines with this option of mosquitto.conf make the node more open than mosquitto; may be repeated",
  ),
  "mosquitto-version": {
    kind: oneOf(["1.6", "2.0", "2.1"]),
    help: "the version whose defaults apply to settings that the file leaves out; 1.6 listens on the network and allows anonymous clients (default: 2.0)",
  },
};

export const importOptions = {
  "dry-run": {
    kind: toggle(),
    help: "change nothing, and print how the file would be imported",
  },
  yes: {
    kind: toggle(),
    help: "rm with wildcards: remove the readings without asking for confirmation",
  },
  ...readingOptions,
  ...csvOptions,
  ...influxOptions,
  ...mosquittoOptions,
  ...nodeOptions,
  url: {
    ...nodeOptions.url,
    help: "the node's HTTP address (default: JANGADA_URL, or the address stored in the data directory)",
  },
};

export type ImportOptions = Given<typeof importOptions>;
