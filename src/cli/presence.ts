/** `jangada presence`: whether the cluster publishes the comings and goings of MQTT clients. */
import { ConfigError } from "../base/errors.js";
import { jsonOption, report } from "./access/api.js";
import { type CliCommand, type Given, optionsHelp, readArguments } from "./base/command.js";
import { askedVerb, type Verbs } from "./base/verbs.js";
import { explained, withJson } from "./consumers/api.js";
import { address, fieldsOf, jsonOf, request } from "./remote/http.js";
import { logIn, nodeOptions } from "./remote/log-in.js";

const options = { json: jsonOption, ...nodeOptions };

type PresenceOptions = Given<typeof options>;

const verbs: Verbs<PresenceOptions> = {
  command: "presence",
  words: new Map([["clients", { takes: ["[on|off]"], run: clients }]]),
  onlyWith: {},
};

export const presence: CliCommand = {
  name: "presence",
  usage: "presence clients [on|off]",
  summary: "publish a message whenever an MQTT client connects or disconnects",
  options,
  verbs,
  details:
    () => `While this is on, the cluster keeps a retained message on $clients/ID for each MQTT client, and
updates it when the client connects or disconnects. Without on or off, the command prints whether
it is on. To follow the clients, run:

  jangada sub '$clients/#' --retained

${optionsHelp(options)}`,
  async run(argv) {
    const { options: given, positionals } = readArguments(argv, options);
    const { verb, args } = askedVerb(verbs, positionals, given);
    if (args[0] !== undefined && !/^(on|off)$/.test(args[0]))
      throw new ConfigError("presence clients takes on or off, or nothing to print the setting");
    const base = await logIn(given);
    await verb.run(base, args, given).catch((failure: unknown) => {
      throw explained(failure, base, "presence");
    });
    return 0;
  },
};

async function clients(base: URL, [word]: readonly string[], given: PresenceOptions): Promise<void> {
  const parts = word === undefined ? {} : withJson("PUT", { enabled: word === "on" });
  const setting = fieldsOf(jsonOf(await request(address(base, "presence/clients"), parts)));
  await report(given, setting, [setting["enabled"] === true ? "on" : "off"]);
}
