/** Modal dialogs. They are mounted only while open, because a table can have a dialog for every row. */
import type { ComponentChildren, VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { copy } from "./commands.tsx";
import { noteAction } from "./double-click.ts";
import { Form, type FormProps } from "./form.tsx";
import { Prose } from "./prose.tsx";
import { messageOf } from "./use-polled.ts";

interface DialogProps {
  readonly title: string;
  readonly onClose: () => void;
  /** Renders the dialog's content. `close` closes the dialog and restores the previous focus. */
  readonly children: (close: () => void) => ComponentChildren;
}

export function Dialog({ title, onClose, children }: DialogProps): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    noteAction();
    dialog.current?.showModal();
  }, []);
  const close = (): void => {
    noteAction();
    dialog.current?.close();
  };
  return (
    <dialog ref={dialog} aria-label={title} onClose={onClose}>
      <h2>
        <Prose text={title} />
      </h2>
      {children(close)}
    </dialog>
  );
}

interface FormButtonProps extends Pick<FormProps, "action" | "onSubmit" | "children"> {
  readonly label: string;
  /** The dialog's title, which is also the button's accessible name. Defaults to `label`. */
  readonly title?: string;
}

/** A button that opens a form in a dialog. The dialog closes once the form is submitted successfully. */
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
