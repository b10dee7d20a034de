/**
 * Lists the commands that only call a node over HTTP. They have a bundle of their own (build/bundle.ts), so they
 * import large libraries only with `import()`, and a node's code not at all.
 */

import { access } from "./access/access.ts";
import { deny } from "./access/deny.ts";
import { grant, revoke } from "./access/grant.ts";
import { issuer } from "./access/issuer.ts";
import { token } from "./access/token.ts";
import { user } from "./access/user.ts";
import { alarm } from "./alarm.ts";
import type { CliCommand } from "./base/command.ts";
import { bench } from "./bench.ts";
import { clients } from "./clients/clients.ts";
import { cluster } from "./cluster.ts";
import { consumer } from "./consumers/consumer.ts";
import { delayedCommand } from "./consumers/delayed.ts";
import { damage } from "./damage.ts";
import { history } from "./history/history.ts";
import { series } from "./history/series.ts";
import { presence } from "./presence.ts";
import { pub } from "./pub/pub.ts";
import { request } from "./request.ts";
import { retention } from "./retention.ts";
import { schema } from "./schema.ts";
import { sessions } from "./sessions.ts";
import { share } from "./share.ts";
import { sub } from "./sub/sub.ts";
import { ticket } from "./ticket.ts";
import { top } from "./top/top.ts";
import { topics } from "./topics.ts";
import { trace } from "./trace.ts";

export const CLIENT_COMMANDS: readonly CliCommand[] = [
  pub,
  sub,
  request,
  history,
  series,
  topics,
  retention,
  schema,
  alarm,
  consumer,
  delayedCommand,
  clients,
  sessions,
  share,
  trace,
  presence,
  cluster,
  damage,
  user,
  grant,
  revoke,
  deny,
  issuer,
  token,
  ticket,
  access,
  top,
  bench,
];
