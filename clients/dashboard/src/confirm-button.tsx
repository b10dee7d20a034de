/** A button that asks for confirmation before an irreversible action. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { Dialog } from "./dialog.js";
import { Prose } from "./prose.js";

interface ConfirmButtonProps {
  readonly label: string;
  /** On the confirming button and on the other one, for an action that is itself called "Cancel". */
  readonly sure?: string;
  readonly keep?: string;
  /** Names the data that will be lost. */
  readonly question: string;
  readonly onSure: () => unknown;
}

export function ConfirmButton({
  label,
  sure = label,
  keep = "Cancel",
  question,
  onSure,
}: ConfirmButtonProps): VNode {
  const [isOpen, setIsOpen] = useState(false);
  return (
    <>
      <button type="button" aria-label={`${label}: ${question}`} onClick={() => setIsOpen(true)}>
        {label}
      </button>
      {isOpen && (
        <Dialog title={sure} onClose={() => setIsOpen(false)}>
          {(close) => (
            <>
              <p>
                <Prose text={question} />
              </p>
              <div class="row">
                <button type="button" onClick={close}>
                  {keep}
                </button>
                <button
                  type="button"
                  class="danger"
                  onClick={() => {
                    close();
                    onSure();
                  }}
                >
                  {sure}
                </button>
              </div>
            </>
          )}
        </Dialog>
      )}
    </>
  );
}
