/** The buttons that add, test, edit, pause and remove a webhook. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { ConfirmButton } from "../confirm-button.tsx";
import { CopyDialog, FormButton } from "../dialog.tsx";
import { assertConfirmed, type Values } from "../form.tsx";
import { useRunAction } from "../notice.tsx";
import { countRemovals, lossText } from "../removals.ts";
import { type Consumer, work } from "./api.ts";
import { type ActionProps, PauseButton } from "./parts.tsx";
import { WebhookFields } from "./webhook-fields.tsx";
import { commaWarnings, webhookOf } from "./webhook-input.ts";

interface AddWebhookProps {
  readonly label?: string;
  /** The values with which the form begins. */
  readonly initial?: Partial<Consumer>;
  readonly onAdded: () => void;
}

export function AddWebhook({ label = "Add a webhook", initial = {}, onAdded }: AddWebhookProps): VNode {
  const [made, setMade] = useState<Consumer | null>(null);
  const add = async (value: Values): Promise<void> => {
    const settings = webhookOf(value);
    assertConfirmed(value, settings.filters, commaWarnings(settings.filters));
    const webhook = await work.addWebhook(value("name").trim(), settings);
    // Show the signing secret only for a plain webhook, because notification services do not check it.
    if (webhook.preset === undefined) setMade(webhook);
    onAdded();
  };
  return (
    <>
      <FormButton label={label} action="Add" onSubmit={add}>
        <WebhookFields initial={initial} />
      </FormButton>
      {made?.secret !== undefined && (
        <CopyDialog
          title={`Secret of ${made.name}`}
          hint="It is shown only now. The receiver checks the signature of each request with it."
          text={made.secret}
          onClose={() => setMade(null)}
        />
      )}
    </>
  );
}

export function WebhookActions({
  consumer,
  onChanged,
  onRemoved,
}: ActionProps & { readonly onRemoved: () => void }): VNode {
  const runAction = useRunAction();
  const { name } = consumer;
  const test = async (): Promise<void> => {
    await runAction(async () => undefined, `sending a test to ${name}…`);
    await runAction(() => work.test(name, {}, true), `sent a test to ${name}`);
  };
  const save = async (value: Values): Promise<void> => {
    const patch = webhookOf(value);
    const commas = commaWarnings(patch.filters, consumer.filters);
    assertConfirmed(value, patch.filters, [
      ...commas,
      lossText(await countRemovals({ consumer: name, patch })),
    ]);
    await work.change(name, patch);
    await runAction(async () => onChanged(), `saved ${name}`);
  };
  return (
    <div class="line">
      <button type="button" aria-label={`Test ${name}`} onClick={test}>
        Test
      </button>
      <FormButton label="Edit" title={`Edit ${name}`} action="Save" onSubmit={save}>
        <WebhookFields initial={consumer} saved={consumer} />
      </FormButton>
      <PauseButton consumer={consumer} onChanged={onChanged} />
      <ConfirmButton
        label="Remove"
        question={`Remove ${name}? Its waiting messages will not be sent.`}
        removing={{ consumer: name }}
        onConfirm={async () => (await runAction(() => work.remove(name), `removed ${name}`)) && onRemoved()}
      />
    </div>
  );
}
