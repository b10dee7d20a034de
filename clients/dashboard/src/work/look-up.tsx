/** A search box that navigates to a URL built from the submitted text. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";

interface LookUpProps {
  readonly label: string;
  readonly action: string;
  readonly initial?: string;
  readonly hashFor: (text: string) => string;
}

export function LookUp({ label, action, initial = "", hashFor }: LookUpProps): VNode {
  const [text, setText] = useState(initial);
  const submit = (event: Event): void => {
    event.preventDefault();
    location.hash = hashFor(text.trim());
  };
  return (
    <form class="look-up" onSubmit={submit}>
      <input
        type="search"
        autocapitalize="none"
        aria-label={label}
        placeholder={label}
        value={text}
        onInput={({ currentTarget }) => setText(currentTarget.value)}
      />
      <button type="submit">{action}</button>
    </form>
  );
}
