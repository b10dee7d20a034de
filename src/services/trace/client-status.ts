/** Parses the messages under `$clients/`, in which the broker reports each connect and disconnect. */
import * as z from "zod";
import type { StoredMessage } from "../../state-machine/message.ts";

const statusSchema = z.object({
  connected: z.boolean(),
  user: z.string(),
  node: z.string(),
  time: z.number(),
  reason: z.string().nullable(),
  reasonCode: z.number().optional(),
  reasonString: z.string().optional(),
  noSessionExpiry: z.boolean().optional(),
});

/**
 * Returns the status that a message reports. Returns `undefined` for an empty message, with which the broker
 * deletes a status that it has no capacity to replace.
 */
export function clientStatusOf({ payload }: StoredMessage): z.output<typeof statusSchema> | undefined {
  return payload.length === 0 ? undefined : statusSchema.parse(JSON.parse(new TextDecoder().decode(payload)));
}
