import "./styles/index.css";
import { render } from "preact";
import { App } from "./shell/app";
import { startLiveUpdates } from "./state/live";

startLiveUpdates();
render(<App />, document.body.appendChild(document.createElement("div")));
