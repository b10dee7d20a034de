/** The content type of a string that looks like a number. The JavaScript client sets and reads it. */
export const STRING_TYPE = "text/plain; type=string";
