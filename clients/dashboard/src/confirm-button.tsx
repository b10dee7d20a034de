/** A button that asks for confirmation before an irreversible action. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { Dialog } from "./dialog.js";
import { Prose } from "./prose.js";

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
  readonly onConfirm: () => unknown;
}

export function ConfirmButton({
  label,
  confirmLabel = label,
  dismissLabel = "Cancel",
  question,
  onConfirm,
}: ConfirmButtonProps): VNode {
  const [isOpen, setIsOpen] = useState(false);
  return (
    <>
      <button type="button" aria-label={`${label}: ${question}`} onClick={() => setIsOpen(true)}>
        {label}
      </button>
      {isOpen && (
        <Dialog title={confirmLabel} onClose={() => setIsOpen(false)}>
          {(close) => (
            <>
              <p>
                <Prose text={question} />
              </p>
              <div class="row">
                <button type="button" onClick={close}>
                  {dismissLabel}
                </button>
                <button
                  type="button"
                  class="danger"
                  onClick={() => {
                    close();
                    onConfirm();
                  }}
                >
                  {confirmLabel}
                </button>
              </div>
            </>
          )}
        </Dialog>
      )}
    </>
  );
}
