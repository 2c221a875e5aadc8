import "./styles/index.css";
import { render } from "preact";
import { App } from "./shell/app";
import { searchOnSlash } from "./lib/keyboard";
import { hasUnsavedWork } from "./state/draft";
import { startLiveUpdates } from "./state/live";
import { askBeforeLeaving } from "./state/stored";

startLiveUpdates();
addEventListener("keydown", searchOnSlash);
// A dialog may hold work too, such as a schema.
askBeforeLeaving(() => hasUnsavedWork() || !!document.querySelector("dialog"));
render(<App />, document.body.appendChild(document.createElement("div")));
