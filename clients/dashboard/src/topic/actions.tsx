/** The action buttons of a topic: clear its retained message, set its retention, and delete it. */
import type { VNode } from "preact";
import { formatDurationMs, monthsAsDays } from "../../../../common/units.ts";
import type { RetentionPreview } from "../../../js/src/wire.ts";
import { jangada, type RatedTopic, read } from "../api.ts";
import { ConfirmButton } from "../confirm-button.tsx";
import { FormButton } from "../dialog.tsx";
import { assertConfirmed, Field, type Values } from "../form.tsx";
import { useRunAction } from "../notice.tsx";
import { lossText } from "../removals.ts";
import { AgeField, keptText } from "../retention/age-field.tsx";
import { ownAgeMsOf, ownBytesOf, sizeText } from "../retention/limit-texts.ts";
import { deleteTopic } from "../topics/delete-topic.ts";

interface ActionsProps {
  readonly info: RatedTopic;
  readonly mayClear: boolean;
  readonly mayManage: boolean;
  readonly onDone: () => void;
}

export function Actions({ info, mayClear, mayManage, onDone }: ActionsProps): VNode {
  const runAction = useRunAction();
  const { name, messages, retention } = info;
  const act = async (task: () => Promise<unknown>, done: string): Promise<void> => {
    if (await runAction(task, done)) onDone();
  };
  const keep = async (value: Values): Promise<void> => {
    const age = value("age").trim();
    const own = { ageMs: ownAgeMsOf(monthsAsDays(age)), bytes: ownBytesOf(value("bytes").trim()) };
    const loss = lossText(await removedBy(name, own), messages);
    assertConfirmed(value, own, [loss && keptText(age), loss]);
    await jangada.topics.retain(name, own);
    await act(async () => undefined, `set the retention of ${name}`);
  };
  return (
    <>
      {mayClear && (
        <ConfirmButton
          label="Clear retained"
          question={`Clear the retained message of ${name}? Its subscribers get an empty message.`}
          onConfirm={() =>
            act(() => jangada.publish(name, "", { retain: true }), `cleared the retained message of ${name}`)
          }
        />
      )}
      {mayManage && (
        <>
          <FormButton label="Retention" title={`Retention of ${name}`} action="Save" onSubmit={keep}>
            <p class="hint">
              These limits override the rules on the Retention tab. Messages are removed when they exceed
              either one. An empty field leaves it to the topic's rule, or else to the node's default. The
              retained message always stays.
            </p>
            <AgeField
              hint="Such as 12h, 30d, 6 months or 10y"
              saved={retention.ageMs === undefined ? "" : formatDurationMs(retention.ageMs)}
            />
            <Field
              label="Size"
              name="bytes"
              hint="Of all its messages, such as 500MiB"
              defaultValue={sizeText(retention.bytes ?? null)}
            />
          </FormButton>
          <ConfirmButton
            label="Delete"
            question={`Delete ${name}?`}
            removing={{ topic: name }}
            onConfirm={() => act(() => deleteTopic(name), `deleted ${name}`)}
          />
        </>
      )}
    </>
  );
}

async function removedBy(
  topic: string,
  own: Readonly<Record<string, number | null>>,
): Promise<RetentionPreview["removes"]> {
  const query = new URLSearchParams({ topic });
  for (const [limit, value] of Object.entries(own)) if (value !== null) query.set(limit, String(value));
  return (await read<RetentionPreview>(`retention/preview?${query}`)).removes;
}
