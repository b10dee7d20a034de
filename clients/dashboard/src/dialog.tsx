/** Modal dialogs that exist only while they are open: a table has one for each row. */
import type { ComponentChildren, VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { Form, type FormProps } from "./form.js";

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
    <dialog ref={dialog} class="wide" aria-label={title} onClose={onClose}>
      <h2>{title}</h2>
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
