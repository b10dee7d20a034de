/** `jangada ticket`: makes an address that streams some filters without any other login. */
import { ticketBody } from "../../clients/js/src/tickets.js";
import { ConfigError } from "../base/errors.js";
import { seconds } from "../config/kinds.js";
import { jsonOption, report } from "./access/api.js";
import { type CliCommand, optionsHelp, readArguments } from "./base/command.js";
import { explained, withJson } from "./consumers/api.js";
import { field } from "./pub/publisher.js";
import { address, fieldsOf, jsonOf, request } from "./remote/http.js";
import { logIn, nodeOptions } from "./remote/log-in.js";
import { presenceFlags } from "./sub/presence-flags.js";

const options = {
  expires: {
    kind: seconds(),
    help: "how long the ticket is valid, such as 90s or 1h (default: 1d; at most 7d)",
  },
  ...presenceFlags,
  json: jsonOption,
  ...nodeOptions,
};

export const ticket: CliCommand = {
  name: "ticket",
  usage: "ticket FILTER... [flags]",
  summary: "make a URL that streams these topics without a login",
  options,
  takes: ["FILTER..."],
  details:
    () => `The command prints a URL that EventSource, curl or jangada sub --ticket can open. Keep it secret:
it opens this stream for anyone who has it, though it allows nothing else. The ticket stops working
when it expires, or when the user who made it loses the login or the right to these topics.

${optionsHelp(options)}`,
  async run(argv) {
    const { options: given, positionals: filters } = readArguments(argv, options, [
      [["t", "topic", "topics", "filter"], "filters are arguments: jangada ticket 'room/#'"],
      [["ttl", "expires-seconds"], "did you mean --expires?"],
    ]);
    if (filters.length === 0) throw new ConfigError("ticket needs a FILTER");
    for (const flag of ["info", "grace"])
      if (flag in given && !("presence" in given))
        throw new ConfigError(`flag --${flag}: only with --presence`);
    const body = ticketBody(filters, { ...given, expiresSeconds: given.expires });
    const base = await logIn(given);
    const answer = await request(address(base, "tickets"), withJson("POST", body)).catch(
      (failure: unknown) => {
        throw explained(failure, base, "tickets");
      },
    );
    const made = fieldsOf(jsonOf(answer));
    await report(given, made, [field(made, "url")]);
    return 0;
  },
};
