/** A dialog that deletes all topics with a given prefix, after previewing what will be deleted. */
import type { VNode } from "preact";
import { useCallback, useState } from "preact/hooks";
import { formatBytes, formatCount, formatNumber } from "../../../../common/format.ts";
import { removalsText } from "../../../../src/base/texts/removals.ts";
import { jangada } from "../api.ts";
import { Dialog } from "../dialog.tsx";
import { Field, Form, type Values } from "../form.tsx";
import { Name } from "../name.tsx";
import { Prose } from "../prose.tsx";
import { usePolled } from "../use-polled.ts";

interface DeleteProps {
  readonly prefix: string;
  readonly onDeleted: (outcome: string) => void;
}

export function DeleteByPrefix(props: DeleteProps): VNode {
  const [isOpen, setIsOpen] = useState(false);
  return (
    <>
      <button type="button" disabled={props.prefix === ""} onClick={() => setIsOpen(true)}>
        Delete by prefix
      </button>
      {isOpen && (
        <Dialog title="Delete by prefix" onClose={() => setIsOpen(false)}>
          {(close) => <Preview {...props} close={close} />}
        </Dialog>
      )}
    </>
  );
}

function Preview({ prefix, onDeleted, close }: DeleteProps & { readonly close: () => void }): VNode {
  const load = useCallback(() => jangada.topics.deleteByPrefix(prefix, { preview: true }), [prefix]);
  const { result, failure } = usePolled(load, 5_000);
  if (result === null || result.topics === 0) {
    return (
      <>
        <p>
          <Prose text={failure ?? (result === null ? "…" : `No topic begins with ${prefix}`)} />
        </p>
        <button type="button" onClick={close}>
          Cancel
        </button>
      </>
    );
  }
  const remove = async (value: Values): Promise<void> => {
    if (value("word").trim().toLowerCase() !== "delete") throw new Error('type "delete" to confirm');
    const { topics } = await jangada.topics.deleteByPrefix(prefix);
    close();
    onDeleted(`deleted ${formatCount(topics, "topic")}`);
  };
  const { topics, bytes, first } = result;
  return (
    <Form
      action={`Delete ${formatCount(topics, "topic")}`}
      isDangerous
      takesFocus
      onSubmit={remove}
      onCancel={close}
    >
      <p>
        Every topic that begins with{" "}
        <code>
          <Prose text={prefix} />
        </code>{" "}
        will be deleted for good:{" "}
        <strong>
          {formatCount(topics, "topic")} with {removalsText(result) || "0 messages"}
        </strong>{" "}
        ({formatBytes(bytes)}).
      </p>
      <ol class="preview">
        {first.map((name) => (
          <li key={name}>
            <Name text={name} />
          </li>
        ))}
        {topics > first.length && <li>and {formatNumber(topics - first.length)} more</li>}
      </ol>
      <Field label='Type "delete" to confirm' name="word" required />
    </Form>
  );
}
