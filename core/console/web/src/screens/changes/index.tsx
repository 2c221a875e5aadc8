import { parseInteger, route } from "../../state/router";
import { ChangeSetPage } from "./change-set";
import { ListPage } from "./list";
import "./changes.css";

export default function Changes() {
  const { query } = route.value;
  const id = parseInteger(query.id);
  if (id !== undefined) return <ChangeSetPage key={query.id} id={id} />;
  return <ListPage />;
}
