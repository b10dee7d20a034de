/**
 * Lists the commands that only call a node over HTTP. They have a bundle of their own (build/bundle.js), so they
 * import large libraries only with `import()`, and a node's code not at all.
 */

import { access } from "./access/access.js";
import { deny } from "./access/deny.js";
import { grant, revoke } from "./access/grant.js";
import { issuer } from "./access/issuer.js";
import { token } from "./access/token.js";
import { user } from "./access/user.js";
import { alarm } from "./alarm.js";
import type { CliCommand } from "./base/command.js";
import { bench } from "./bench.js";
import { clients } from "./clients/clients.js";
import { cluster } from "./cluster.js";
import { consumer } from "./consumers/consumer.js";
import { delayedCommand } from "./consumers/delayed.js";
import { damage } from "./damage.js";
import { history } from "./history/history.js";
import { series } from "./history/series.js";
import { presence } from "./presence.js";
import { pub } from "./pub/pub.js";
import { request } from "./request.js";
import { retention } from "./retention.js";
import { schema } from "./schema.js";
import { sessions } from "./sessions.js";
import { share } from "./share.js";
import { sub } from "./sub/sub.js";
import { ticket } from "./ticket.js";
import { top } from "./top/top.js";
import { topics } from "./topics.js";
import { trace } from "./trace.js";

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
