/** Asks before a command gives up the cluster's last administrator. */
import { JangadaError } from "../../../clients/js/src/base/errors.ts";
import { oneLine } from "../base/output.ts";
import { ask, type Consent, hasTerminal } from "../remote/confirmation.ts";

/**
 * Sends a change to the access rules. If the node refuses it because it would lock the user out, this asks on
 * the terminal, and sends it again with `force`. Without a terminal, the node's error names `--yes`.
 */
export async function unlessLockedOut<Result>(
  { yes }: Consent,
  send: (force: true | undefined) => Promise<Result>,
): Promise<Result> {
  try {
    return await send(yes || undefined);
  } catch (failure) {
    if (!(failure instanceof JangadaError && failure.code === "last_administrator") || !hasTerminal())
      throw failure;
    await ask(`${oneLine(failure.message.replace(/; first add .*/s, ""))}. Go ahead?`);
    return await send(true);
  }
}
