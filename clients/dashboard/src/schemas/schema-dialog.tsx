/**
 * The dialog that adds or edits a schema. It asks for confirmation if a part of the schema has no effect, or if
 * messages that subscribers have yet to get do not match.
 */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { exampleText, parseSchema, waitingExamples } from "../../../../src/base/texts/schemas.ts";
import { Dialog } from "../dialog.tsx";
import { assertConfirmed, Form, type Values, valuesOf } from "../form.tsx";
import { useRunAction } from "../notice.tsx";
import { Prose } from "../prose.tsx";
import { TopicField } from "../topic-field.tsx";
import { messageOf } from "../use-polled.ts";
import { type Draft, firstTrialPage, readSchemas, setSchema } from "./api.ts";
import { TrialResult } from "./trial.tsx";

const EXAMPLE = `{
  "type": "object",
  "properties": { "lat": { "type": "number" } },
  "required": ["lat"]
}`;

interface SchemaButtonProps {
  /** The filter of the schema to edit. Without it, the button adds a schema. */
  readonly filter?: string;
  readonly onChanged: () => void;
}

export function SchemaButton({ filter, onChanged }: SchemaButtonProps): VNode {
  const runAction = useRunAction();
  const [opened, setOpened] = useState<{ readonly saved: Draft | undefined } | null>(null);
  const title = filter === undefined ? "Add a schema" : `Edit the schema for ${filter}`;
  const open = async (): Promise<void> => {
    // The list may be some seconds old, and saving an old schema would undo another administrator's change.
    const [saved] = filter === undefined ? [] : await readSchemas({ filter });
    if (filter !== undefined && saved === undefined)
      throw new Error(`the schema for ${filter} has been removed`);
    setOpened((before) => before ?? { saved });
  };
  return (
    <>
      <button type="button" aria-label={title} onClick={() => runAction(open, "")}>
        {filter === undefined ? title : "Edit"}
      </button>
      {opened !== null && (
        <Dialog title={title} onClose={() => setOpened(null)}>
          {(close) => <SchemaForm saved={opened.saved} close={close} onChanged={onChanged} />}
        </Dialog>
      )}
    </>
  );
}

interface SchemaFormProps {
  readonly saved: Draft | undefined;
  readonly close: () => void;
  readonly onChanged: () => void;
}

function SchemaForm({ saved, close, onChanged }: SchemaFormProps): VNode {
  const runAction = useRunAction();
  /** The draft whose trial is shown, or the reason why the fields make none. An edit clears it. */
  const [tried, setTried] = useState<Draft | string | null>(null);
  const draftOf = (value: Values): Draft | string => {
    const filter = saved?.filter ?? value("filter").trim();
    if (filter === "") return "Enter a topic or a filter.";
    try {
      return { filter, schema: parseSchema(value("schema"), "The schema") };
    } catch (error) {
      return messageOf(error);
    }
  };
  const check = (form: HTMLFormElement | null, clicks: number): void => {
    if (clicks <= 1 && form?.reportValidity()) setTried(draftOf(valuesOf(form)));
  };
  const save = async (value: Values): Promise<void> => {
    const draft = draftOf(value);
    if (typeof draft === "string") return setTried(draft);
    const trial = await firstTrialPage(draft);
    const replaced = saved === undefined ? await readSchemas({ filter: draft.filter }) : [];
    const examples = waitingExamples(trial);
    const delayed = examples.find(({ kind }) => kind === "delayed");
    const hidesValues = examples.some(({ kind }) => kind === "retained");
    const waiting = delayed ?? examples[0];
    assertConfirmed(value, draft, [
      replaced.length > 0 ? "This replaces the schema that the filter has." : "",
      ...trial.warnings.map((warning) => `Warning: ${warning}.`),
      waiting === undefined
        ? ""
        : `Some messages that were accepted earlier do not match, and are still delivered, such as ${exampleText(waiting)}.`,
      hidesValues ? "Pages with this schema leave out the retained values that do not match." : "",
    ]);
    await setSchema(draft, delayed !== undefined || hidesValues);
    close();
    await runAction(async () => onChanged(), `set the schema for ${draft.filter}`);
  };
  return (
    <Form action="Save" onSubmit={save} onCancel={close}>
      <div class="schema-fields" onInput={() => setTried(null)}>
        {saved === undefined && (
          <TopicField label="Topic or filter" name="filter" hint="Such as trucks/+/position" required />
        )}
        <label>
          JSON Schema
          <textarea
            name="schema"
            rows={10}
            required
            autocapitalize="none"
            spellcheck={false}
            placeholder={EXAMPLE}
            defaultValue={saved === undefined ? "" : JSON.stringify(saved.schema, null, 2)}
          />
        </label>
        <div class="row">
          <button type="button" onClick={({ currentTarget, detail }) => check(currentTarget.form, detail)}>
            Check stored messages
          </button>
        </div>
        {typeof tried === "string" ? (
          <p class="failure" role="alert">
            <Prose text={tried} />
          </p>
        ) : (
          tried !== null && <TrialResult draft={tried} />
        )}
      </div>
    </Form>
  );
}
