/** Takes a consumer's messages to its address. */
import type { Sender } from "../../consumers/sender.js";

export function createWebhookSender(): Sender {
  return {
    send(_, done) {
      const immediate = setImmediate(done, { kind: "down", reason: "this build cannot call an address" });
      return () => clearImmediate(immediate);
    },
    close: () => undefined,
  };
}
