/** Keeps a change of the schemas from letting invalid messages through that were accepted earlier, and are not due yet. */
import { formatCount } from "../../../common/format.ts";
import { systemScheduler } from "../../../common/scheduler.ts";
import { JangadaError } from "../../base/errors.ts";
import { exampleText } from "../../base/texts/schemas.ts";
import type { StateQueries } from "../../replica/broker.ts";
import type { ChangeSchemasCommand } from "../../state-machine/schemas/commands.ts";
import { Schemas } from "../../state-machine/schemas/schemas.ts";
import { faultOfMessage, Validators } from "./validators.ts";

/**
 * Throws `schema_conflict` if a waiting delayed message or schedule fails the schema that the change gives its topic.
 * A removal counts too, because the topic then falls back to another schema.
 */
export async function assertWaitingMatch(
  state: StateQueries,
  { set, remove }: ChangeSchemasCommand,
): Promise<void> {
  const changed = new Schemas();
  for (const schema of [...state.schemas.all(), ...set]) changed.set(schema, () => changed.size + 1);
  for (const filter of remove) changed.remove(filter);
  const validators = new Validators();
  let invalid = 0;
  let example = "";
  await systemScheduler.each(state.delayed(), (delayed) => {
    const { topic, key: id } = delayed;
    const schema = changed.of(topic);
    if (schema === undefined || schema.text === state.schemas.of(topic)?.text) return;
    for (const message of delayed.messages()) {
      const reason = faultOfMessage(validators.of(schema, changed.revision), message);
      if (reason === null) continue;
      invalid += 1;
      example ||= exampleText({ kind: "delayed", topic, id, reason });
    }
  });
  if (invalid === 0) return;
  throw new JangadaError(
    "schema_conflict",
    `${formatCount(invalid, "delayed or scheduled message")} would be published although invalid, such as ${example}; replace or cancel such messages (\`jangada delayed ls\`), or force the change`,
  );
}
