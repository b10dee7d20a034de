/**
 * Checks and submits replies. A client that may write nothing can reply only to a request that it holds as a
 * job.
 */
import { quoted } from "../../../common/format.ts";
import { ANONYMOUS, type Identity } from "../../base/access/model.ts";
import { JangadaError } from "../../base/errors.ts";
import type { NodeBroker } from "../../replica/broker.ts";
import type { ClusterControl } from "../../replica/cluster-control.ts";
import type { CommandResult } from "../../state-machine/effects.ts";
import type { ReplyCommand } from "../../state-machine/requests/commands.ts";
import { writesAnything } from "../../state-machine/requests/repliers.ts";
import type { Gate } from "../security/gate.ts";

export interface RequestHolders {
  /**
   * Returns whether the request with this Response Topic is a leased job of a consumer from which the client may
   * pull. It calls `catchUp` before it disappoints a worker, whose pull may have gone through another node.
   */
  holdsRequest(identity: Identity, responseTopic: string, catchUp: () => Promise<void>): Promise<boolean>;
}

export interface ReplyParts {
  readonly broker: Pick<NodeBroker, "state" | "submit">;
  readonly gate: Gate;
  readonly cluster?: Pick<ClusterControl, "readBarrier">;
  readonly requestHolders?: RequestHolders;
}

export async function holdsRequest(parts: ReplyParts, identity: Identity, topic: string): Promise<boolean> {
  const catchUp = async (): Promise<void> => parts.cluster?.readBarrier();
  return (await parts.requestHolders?.holdsRequest(identity, topic, catchUp)) ?? false;
}

/** Returns the error for a client that needs a grant to reply. */
export function replyGrantError(identity: Identity): JangadaError {
  const name = identity.user || ANONYMOUS;
  const command = `jangada grant ${name.startsWith("-") ? "-- " : ""}${quoted(name)} write '$reply/#'`;
  return new JangadaError(
    "not_authorized",
    `a client without any write grant may not reply, except to a request that it holds as a job; an administrator allows it with \`${command}\``,
  );
}

/** Submits a reply whose topic the client may use (`Permissions.mayReply`), or reports why it may not reply. */
export function submitReply(
  parts: ReplyParts,
  command: ReplyCommand,
  done: (result: CommandResult) => void,
  identity: Identity,
  clientId = "",
): void {
  const { broker, gate } = parts;
  if (writesAnything(gate.permissionsOf(identity, clientId))) {
    broker.submit(command, done, identity);
    return;
  }
  const check = async (): Promise<void> => {
    const isHeld = await holdsRequest(parts, identity, command.topic);
    // The access rules may have changed while the jobs were read.
    if (!gate.admits(identity) || !gate.permissionsOf(identity, clientId).mayReply(command.topic))
      throw new JangadaError("not_authorized");
    if (!isHeld) throw replyGrantError(identity);
    broker.submit(command, done, identity);
  };
  check().catch((error: unknown) =>
    done({
      kind: "failed",
      code: error instanceof JangadaError ? error.code : "internal",
      ...(error instanceof JangadaError && { detail: error.message }),
    }),
  );
}
