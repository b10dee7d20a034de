/** Modal dialogs that exist only while they are open: a table has one for each row. */
import type { ComponentChildren, VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { copy } from "./commands.js";
import { Form, type FormProps } from "./form.js";
import { Prose } from "./prose.js";
import { messageOf } from "./use-polled.js";

interface DialogProps {
  readonly title: string;
  readonly onClose: () => void;
  /** `close` gives the focus back to where it was. */
  readonly children: (close: () => void) => ComponentChildren;
}

export function Dialog({ title, onClose, children }: DialogProps): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => dialog.current?.showModal(), []);
  return (
    <dialog ref={dialog} aria-label={title} onClose={onClose}>
      <h2>
        <Prose text={title} />
      </h2>
      {children(() => dialog.current?.close())}
    </dialog>
  );
}

interface FormButtonProps extends Pick<FormProps, "action" | "onSubmit" | "children"> {
  readonly label: string;
  /** Of the dialog, and of the button for screen readers. */
  readonly title?: string;
}

/** A button that opens a form, which closes when the node has accepted it. */
export function FormButton({ label, title = label, action, onSubmit, children }: FormButtonProps): VNode {
  const [isOpen, setIsOpen] = useState(false);
  return (
    <>
      <button type="button" aria-label={title} onClick={() => setIsOpen(true)}>
        {label}
      </button>
      {isOpen && (
        <Dialog title={title} onClose={() => setIsOpen(false)}>
          {(close) => (
            <Form action={action} onSubmit={(value) => onSubmit(value).then(close)} onCancel={close}>
              {children}
            </Form>
          )}
        </Dialog>
      )}
    </>
  );
}

interface CopyDialogProps extends Omit<DialogProps, "children"> {
  readonly text: string;
  readonly hint?: string;
}

export function CopyDialog({ text, hint, ...dialog }: CopyDialogProps): VNode {
  const [outcome, setOutcome] = useState("");
  const copyIt = (): Promise<void> =>
    copy(text)
      .then(() => "copied", messageOf)
      .then(setOutcome);
  return (
    <Dialog {...dialog}>
      {(close) => (
        <>
          {hint !== undefined && <p class="hint">{hint}</p>}
          <code class="whole">
            <Prose text={text} />
          </code>
          <div class="row">
            <button type="button" onClick={copyIt}>
              Copy
            </button>
            <button type="button" onClick={close}>
              Done
            </button>
            <span aria-live="polite">{outcome}</span>
          </div>
        </>
      )}
    </Dialog>
  );
}
