/** A button that asks for confirmation before an irreversible action. */
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { Dialog } from "./dialog.tsx";
import { Prose } from "./prose.tsx";
import { countRemovals, lossText } from "./removals.ts";
import { messageOf } from "./use-polled.ts";

interface ConfirmButtonProps {
  readonly label: string;
  /**
   * The text of the dialog's confirm button. Set this and `dismissLabel` for an action named "Cancel",
   * because both of the dialog's buttons would otherwise say "Cancel".
   */
  readonly confirmLabel?: string;
  readonly dismissLabel?: string;
  /** The confirmation prompt, which should say what data will be lost. */
  readonly question: string;
  /** What the action removes, such as `{ topic }`. The dialog then says which messages go with it. */
  readonly removing?: object;
  readonly onConfirm: () => unknown;
}

export function ConfirmButton(props: ConfirmButtonProps): VNode {
  const { label, question } = props;
  const [isOpen, setIsOpen] = useState(false);
  return (
    <>
      <button type="button" aria-label={`${label}: ${question}`} onClick={() => setIsOpen(true)}>
        {label}
      </button>
      {isOpen && <ConfirmDialog {...props} onClose={() => setIsOpen(false)} />}
    </>
  );
}

export function ConfirmDialog({
  onClose,
  ...props
}: ConfirmButtonProps & { readonly onClose: () => void }): VNode {
  return (
    <Dialog title={props.confirmLabel ?? props.label} onClose={onClose}>
      {(close) => <Question {...props} close={close} />}
    </Dialog>
  );
}

function Question({
  label,
  confirmLabel = label,
  dismissLabel = "Cancel",
  question,
  removing,
  onConfirm,
  close,
}: ConfirmButtonProps & { readonly close: () => void }): VNode {
  const loss = useLossText(removing);
  return (
    <>
      <p>
        <Prose text={question} />
      </p>
      {removing !== undefined && (
        <p aria-live="polite">
          <Prose text={loss ?? "Counting the messages that this removes…"} />
        </p>
      )}
      <div class="row">
        <button type="button" onClick={close}>
          {dismissLabel}
        </button>
        <button
          type="button"
          class="danger"
          disabled={removing !== undefined && loss === null}
          onClick={() => {
            close();
            onConfirm();
          }}
        >
          {confirmLabel}
        </button>
      </div>
    </>
  );
}

/** Returns the sentence that says what goes with `removing`, or `null` until the node has counted it. */
function useLossText(removing: object | undefined): string | null {
  const [text, setText] = useState<string | null>(null);
  // The caller creates a new object on each render, so count again only if its content changes.
  const json = JSON.stringify(removing);
  useEffect(() => {
    if (removing === undefined) return;
    void countRemovals(removing).then(
      (removals) => setText(lossText(removals) || "No stored message is removed."),
      (error) => setText(`The messages that this removes could not be counted: ${messageOf(error)}`),
    );
  }, [json]);
  return text;
}
