/** A button that asks for confirmation before an irreversible action. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { Dialog } from "./dialog.js";
import { Prose } from "./prose.js";

interface ConfirmButtonProps {
  /** On the button and on the confirming button. */
  readonly label: string;
  /** Names the data that will be lost. */
  readonly question: string;
  readonly onSure: () => unknown;
}

export function ConfirmButton({ label, question, onSure }: ConfirmButtonProps): VNode {
  const [isOpen, setIsOpen] = useState(false);
  return (
    <>
      <button type="button" aria-label={`${label}: ${question}`} onClick={() => setIsOpen(true)}>
        {label}
      </button>
      {isOpen && (
        <Dialog title={label} onClose={() => setIsOpen(false)}>
          {(close) => (
            <>
              <p>
                <Prose text={question} />
              </p>
              <div class="row">
                <button type="button" onClick={close}>
                  Cancel
                </button>
                <button
                  type="button"
                  class="danger"
                  onClick={() => {
                    close();
                    onSure();
                  }}
                >
                  {label}
                </button>
              </div>
            </>
          )}
        </Dialog>
      )}
    </>
  );
}
