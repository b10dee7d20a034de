/** Text with names in it. A browser takes `a/b_c.d` for one word, and would break it at any letter. */
import type { VNode } from "preact";

/** After a separator, except within a number. */
const BREAKS = /(?<=[/_&=?])|(?<=[.:])(?=\p{L})|(?=%2F)/u;

export function Prose({ text }: { readonly text: string }): VNode {
  return <>{text.split(BREAKS).flatMap((part, at) => (at === 0 ? [part] : [<wbr key={at} />, part]))}</>;
}
