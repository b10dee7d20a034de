/** `jangada ticket`: creates a signed URL that streams the given topic filters without other credentials. */

import { ticketBody } from "../../clients/js/src/authentication/tickets.ts";
import type * as Wire from "../../clients/js/src/wire.ts";
import { ConfigError } from "../base/errors.ts";
import { printable, seconds } from "../config/kinds.ts";
import { type CliCommand, jsonOption, optionsHelp, readArguments, requireWith } from "./base/command.ts";
import { report } from "./base/output.ts";
import { call } from "./remote/api.ts";
import { nodeOptions, selectNode } from "./remote/select-node.ts";
import { presenceFlags } from "./sub/presence-flags.ts";

const options = {
  expires: {
    kind: seconds(),
    help: "how long the ticket is valid, such as 90s or 1h (default: 1d; at most 7d)",
  },
  since: {
    kind: printable("TIME"),
    help: "hide the messages from before this time, such as 10m (ago) or 2030-01-31T18:00:00Z, including retained ones",
  },
  ...presenceFlags,
  json: jsonOption,
  ...nodeOptions,
};

export const ticket: CliCommand = {
  name: "ticket",
  usage: "ticket FILTER... [flags]",
  summary: "create a signed URL that streams topics without other credentials",
  options,
  takes: ["FILTER..."],
  details:
    () => `The command prints a URL that EventSource, curl or jangada sub --ticket can open. Keep it secret: it
opens this stream for anyone who has it, though it allows nothing else. The ticket stops working
when it expires, or when its creator's credentials or permission to read these topics are revoked.

${optionsHelp(options)}`,
  async run(argv) {
    const { options: given, positionals: filters } = readArguments(argv, options, [
      [["t", "topic", "topics", "filter"], "filters are arguments: jangada ticket 'room/#'"],
      [["ttl", "expires-seconds"], "did you mean --expires?"],
      [["from", "last"], "--since hides older messages"],
    ]);
    if (filters.length === 0) throw new ConfigError("ticket needs a FILTER");
    requireWith(given, ["info", "grace"], "presence");
    const body = ticketBody(filters, { ...given, expiresSeconds: given.expires });
    const made = await call<Wire.Ticket>(
      await selectNode(given),
      "POST tickets",
      { url: "string" },
      { body },
    );
    await report(given, made, [made.url]);
    return 0;
  },
};
