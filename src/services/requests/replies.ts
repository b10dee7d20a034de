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

/** Notes that a client needs a grant to reply. From cluster version 12, it throws `not_authorized`. */
export function requireReplyGrant({ broker, gate }: ReplyParts, identity: Identity, clientId = ""): void {
  const name = identity.user || ANONYMOUS;
  const command = `jangada grant ${name.startsWith("-") ? "-- " : ""}${quoted(name)} write '$reply/#'`;
  const isMissing = (): boolean => {
    const { access } = broker.state;
    return (
      access.subjectsOf(identity).length > 0 && !writesAnything(access.permissionsOf(identity, clientId))
    );
  };
  gate.upgradeSteps.require(
    { cause: `${name} replies to requests without any write grant`, command, isMissing },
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
    if (!isHeld) requireReplyGrant(parts, identity, clientId);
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
