/** The link from a message to its trace. */
import { createContext, type VNode } from "preact";
import { useContext } from "preact/hooks";
import { hashOf } from "../route.ts";
import type { Stored } from "./pages.ts";

/** Whether the user has the permission that a trace needs, besides that to read the message. */
export const MayTrace = createContext(false);

export function TraceLink({ message: { id, topic } }: { readonly message: Stored }): VNode | null {
  return useContext(MayTrace) ? <a href={hashOf("clients", { trace: id, topic })}>Trace</a> : null;
}
