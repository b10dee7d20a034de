/** A button that asks for confirmation before an irreversible action. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { Dialog } from "./dialog.js";
import { Prose } from "./prose.js";

interface ConfirmButtonProps {
  readonly label: string;
  /**
   * The labels of the confirm button (`sure`) and the dismiss button (`keep`). Override them if the action
   * itself is called "Cancel".
   */
  readonly sure?: string;
  readonly keep?: string;
  /** The confirmation prompt, which should say what data will be lost. */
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
