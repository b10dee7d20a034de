/** The flags of `jangada import`. */
import { oneOf, path, text, toggle } from "../../config/kinds.js";
import type { Given } from "../base/command.js";
import { nodeOptions } from "../remote/log-in.js";

export const importOptions = {
  "dry-run": { kind: toggle(), help: "change nothing, and print each line with what becomes of it" },
  out: { kind: path("FILE"), help: "the settings file to write (that of --config, else jangada.yaml)" },
  from: {
    kind: text("URL"),
    help: "bring the retained messages of the running mosquitto: mqtt://USER@HOST:PORT, or mqtts, ws, wss",
  },
  "from-password-file": {
    kind: path("FILE"),
    help: "that user's password, else a prompt; - is standard input",
  },
  "from-ca": {
    kind: path("FILE"),
    help: "trust this CA there, instead of the file's cafile and the public ones",
  },
  "from-cert": { kind: path("FILE"), help: "log in there with this certificate" },
  "from-key": { kind: path("FILE"), help: "its key, else in that file, else NAME.key beside it" },
  replace: {
    kind: toggle(),
    help: "replace the node's passwords, bridges and retained messages where mosquitto has others",
  },
  "mosquitto-version": {
    kind: oneOf(["1.6", "2.0", "2.1"]),
    help: "whose defaults hold (2.0); 1.6 is open to the network and to clients without a name",
  },
  ...nodeOptions,
  url: { ...nodeOptions.url, help: "the node's HTTP address (JANGADA_URL, else the data directory's)" },
};

export type ImportOptions = Given<typeof importOptions>;
