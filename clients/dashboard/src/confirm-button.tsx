/** A button that asks for confirmation before an irreversible action. */
import type { VNode } from "preact";
import { useRef } from "preact/hooks";

interface ConfirmButtonProps {
  /** On the button and on the confirming button. */
  readonly label: string;
  /** Names the data that will be lost. */
  readonly question: string;
  readonly onSure: () => unknown;
}

export function ConfirmButton({ label, question, onSure }: ConfirmButtonProps): VNode {
  const dialog = useRef<HTMLDialogElement>(null);
  const act = (): void => {
    dialog.current?.close();
    onSure();
  };
  return (
    <>
      <button type="button" aria-label={`${label}: ${question}`} onClick={() => dialog.current?.showModal()}>
        {label}
      </button>
      <dialog ref={dialog} aria-label={label}>
        <p>{question}</p>
        <div class="row">
          <button type="button" onClick={() => dialog.current?.close()}>
            Cancel
          </button>
          <button type="button" class="danger" onClick={act}>
            {label}
          </button>
        </div>
      </dialog>
    </>
  );
}
