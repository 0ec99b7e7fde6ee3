import java.util.List;
import org.openapitools.client.*;
import org.openapitools.client.api.*;
import org.openapitools.client.model.*;

/** Calls the node at the given URL with the client that openapi-generator has made. */
public class GeneratedClient {
    static void check(boolean holds) {
        if (!holds) throw new AssertionError();
    }

    static Take take(String key) { return new Take().limit("api").key(new Key(key)); }

    public static void main(String[] args) throws ApiException {
        var client = new ApiClient().setBasePath(args[0]).setReadTimeout(60_000);

        var d = new DecisionsApi(client);
        check(d.take(take("a").cost(5L), null).getAllowed());
        check(d.take(take("a"), 200).getRetryAfterMs() > 0);
        check(d.refund(new Refund().limit("api").key(new Key("a")), null).getRemaining() == 1);
        check(d.take(take("b").rate("9/h"), null).getRemaining() == 8);
        check(d.takeAll(new TakeAllRequest().addTakesItem(take("c")), null).getAllowed());
        check(d.batch(new Batch().addTakesItem(take("d"))).getResults().get(0).getDecision().getAllowed());
        check(d.acquire(new Acquire().limit("jobs").key(new Key("f")), null).getDecision().getAllowed());

        var l = new LimitsApi(client);
        check(l.peek("api", List.of("g"), null, null, null, null, null).getRemaining() == 5);
        l.putLimit("new", new Limit().rate("3/h"), null, null);
        check(l.putLimit("new", l.getLimit("new").burst(2L), null, null).getBurst() == 2);
        check(l.listLimits().getLimits().size() == 3);
        l.setOverride(new LiveOverride().limit("api").key(new Key("h")).rate("50/h"));
        l.setOverride(new LiveOverride().limit("api").key(new Key("i")).block(true));
        check(d.take(take("i"), 200).getBlocked());

        var o = new OperationsApi(client);
        check(o.explain(List.of("a"), "api").getExplanations().size() == 1);
        check(o.getCluster().getMembers().size() == 3);
    }
}
