import { route } from "../../state/router";
import { List } from "./list";
import { Service } from "./service";
import "./services.css";

export default function Services() {
  const { name } = route.value.query;
  return name ? <Service name={name} /> : <List />;
}
