/**
 * `jangada presence`: shows or sets whether the cluster publishes a message when an MQTT client connects or
 * disconnects.
 */

import type * as Wire from "../../clients/js/src/wire.ts";
import { ConfigError } from "../base/errors.ts";
import { type CliCommand, type Given, jsonOption } from "./base/command.ts";
import { report } from "./base/output.ts";
import { verbCommand } from "./base/verbs.ts";
import { call } from "./remote/api.ts";
import { nodeOptions, selectNode } from "./remote/select-node.ts";

const options = { json: jsonOption, ...nodeOptions };

type PresenceOptions = Given<typeof options>;

export const presence: CliCommand = verbCommand({
  name: "presence",
  usage: "presence clients [on|off]",
  summary: "publish a message whenever an MQTT client connects or disconnects",
  options,
  verbs: {
    clients: { takes: ["[on|off]"], run: clients },
  },
  help: `While client presence is on, the cluster keeps a retained message on $clients/ID for each MQTT
client, and updates it when the client connects or disconnects. Without on or off, the command
prints whether it is on. To follow the clients, run:

  jangada sub '$clients/#' --retained`,
  check(_verb, args) {
    if (args[0] !== undefined && !/^(on|off)$/.test(args[0]))
      throw new ConfigError("presence clients takes on or off, or nothing to print the setting");
  },
  target: selectNode,
});

async function clients(base: URL, [word]: readonly string[], given: PresenceOptions): Promise<void> {
  const method = word === undefined ? "GET" : "PUT";
  const change = word === undefined ? {} : { body: { enabled: word === "on" } };
  const setting = await call<Wire.ClientPresence>(
    base,
    `${method} presence/clients`,
    { enabled: "boolean" },
    change,
  );
  await report(given, setting, [setting.enabled ? "on" : "off"]);
}
