/** Declares the feature for transactions, conditional publishes and patches. It has no state of its own. */
import type { Identity } from "../../../base/access/model.ts";
import { mayWorkOnConsumer } from "../../consumers/rules/feature.ts";
import type { Feature } from "../../feature.ts";
import { mayStillReply } from "../../requests/rules/feature.ts";
import type { State } from "../../state.ts";
import { TRANSACTION_CODEC } from "../codec.ts";
import { isPatch, type TransactionCommand } from "../commands.ts";
import { isReply, TRANSACTION_GROWTH } from "./growth.ts";
import { applyTransaction } from "./transact.ts";

export const TRANSACTIONS = {
  commands: {
    transaction: {
      codec: TRANSACTION_CODEC,
      isAuthorized: mayTransact,
      growth: TRANSACTION_GROWTH,
      outlivesStall: ({ clientId }) => clientId !== "",
      withDelays: (command, changed) => ({
        ...command,
        writes: command.writes.map((write) => (write.kind === "delay" ? changed(write) : write)),
      }),
      outlivesDeadline: () => false,
      apply: applyTransaction,
    },
  },
  stored: [],
  loader: null,
  memoryBytes: () => 0,
} satisfies Feature<TransactionCommand>;

/**
 * Returns whether a client is authorized for every part of a transaction. Conditions and patches need read
 * permission, because their results reveal information about the retained message.
 */
function mayTransact(
  state: State,
  identity: Identity,
  { conditions, writes, done, clientId }: TransactionCommand,
): boolean {
  const permissions = state.access.permissionsOf(identity, clientId);
  return (
    writes.every(
      (it) =>
        (isReply(it) && mayStillReply(state, identity, it.topic)) ||
        (permissions.mayWrite(it.topic, clientId) &&
          (it.kind === "publish" || permissions.mayDelay) &&
          (!isPatch(it) || permissions.mayRead(it.topic))),
    ) &&
    [...conditions, ...done].every((it) =>
      "topic" in it ? permissions.mayRead(it.topic) : mayWorkOnConsumer(state, identity, it),
    )
  );
}
