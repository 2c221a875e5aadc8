const LINE_END = /\r\n?|\n/g;

/** Returns the line end that new lines of a text get. */
export const usualEnd = (text: string): string => /\r?\n/.exec(text)?.[0] ?? (text.includes("\r") ? "\r" : "\n");

/** The line ends of a text in an editor, which knows only its lines. */
export class LineEnds {
  private readonly usual: string;
  private ends: string[];

  constructor(text: string) {
    this.usual = usualEnd(text);
    this.ends = text.match(LINE_END) ?? [];
  }

  /** Follows an edit that replaces the ends of the lines from `first` to before `last` by `added` ends. */
  replace(first: number, last: number, added: number): void {
    if (last - first === added) return;
    this.ends = this.ends.slice(0, first).concat(Array(added).fill(this.usual), this.ends.slice(last));
  }

  join(lines: string[]): string {
    return lines.map((line, at) => line + (this.ends[at] ?? "")).join("");
  }
}

/** Converts an offset in a text to one in an editor, where each line end counts as one character. */
export const editorOffset = (text: string, offset: number): number =>
  text.slice(0, offset).replaceAll("\r\n", "\n").length;
