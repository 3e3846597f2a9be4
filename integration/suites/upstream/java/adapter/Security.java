package adapter;

import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.clients.admin.ScramMechanism;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.message.CreateAclsRequestData;
import org.apache.kafka.common.message.CreateAclsResponseData;
import org.apache.kafka.common.message.DeleteAclsRequestData;
import org.apache.kafka.common.message.DeleteAclsResponseData;
import org.apache.kafka.common.message.DescribeAclsResponseData;
import org.apache.kafka.common.message.DescribeClientQuotasRequestData;
import org.apache.kafka.common.message.DescribeClientQuotasResponseData;
import org.apache.kafka.common.message.DescribeDelegationTokenRequestData;
import org.apache.kafka.common.message.DescribeDelegationTokenResponseData;
import org.apache.kafka.common.message.DescribeUserScramCredentialsRequestData;
import org.apache.kafka.common.message.DescribeUserScramCredentialsResponseData;
import org.apache.kafka.common.metrics.Quota;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.CreateAclsRequest;
import org.apache.kafka.common.requests.DeleteAclsRequest;
import org.apache.kafka.common.requests.DescribeAclsRequest;
import org.apache.kafka.common.requests.DescribeAclsResponse;
import org.apache.kafka.common.requests.DescribeDelegationTokenResponse;
import org.apache.kafka.common.security.scram.ScramCredential;
import org.apache.kafka.common.security.token.delegation.DelegationToken;
import org.apache.kafka.common.security.token.delegation.TokenInformation;
import org.apache.kafka.security.CredentialProvider;
import org.apache.kafka.server.authorizer.AclCreateResult;
import org.apache.kafka.server.authorizer.AclDeleteResult;
import org.apache.kafka.server.authorizer.AuthorizableRequestContext;
import org.apache.kafka.server.authorizer.Authorizer;
import org.apache.kafka.server.quota.ClientQuotaManager;
import org.apache.kafka.server.quota.ClientRequestQuotaManager;
import org.apache.kafka.server.quota.ControllerMutationQuotaManager;
import org.apache.kafka.server.quota.QuotaFactory.QuotaManagers;
import org.apache.kafka.server.quota.ReplicationQuotaManager;
import scala.Option;

/** A node's ACLs, credentials and quotas, in the classes through which tests read them. */
public record Security(Node node) {
    public Option<Plugin<Authorizer>> authorizer() {
        return node.config().getString("authorizer.class.name").isEmpty() ? Option.empty()
            : Option.apply(Plugin.wrapInstance(Stub.of(Authorizer.class, this), null, "authorizer.class.name"));
    }

    /** Has the users' names, but no passwords. */
    public CredentialProvider scramUsers() {
        node.cluster().awaitCurrent(node);
        var provider = new CredentialProvider(List.of("SCRAM-SHA-256", "SCRAM-SHA-512"), null);
        var request = new DescribeUserScramCredentialsRequestData().setUsers(null);
        for (var user : ((DescribeUserScramCredentialsResponseData) node.ask(request)).results()) {
            for (var info : user.credentialInfos()) {
                var credential = new ScramCredential(null, null, null, info.iterations());
                provider.updateCredential(ScramMechanism.fromType(info.mechanism()), user.user(), credential);
            }
        }
        return provider;
    }

    public QuotaManagers quotaManagers() {
        var mutations = Stub.of(ControllerMutationQuotaManager.class, this);
        var clients = Stub.of(ClientQuotaManager.class, Map.of());
        var requests = Stub.of(ClientRequestQuotaManager.class, Map.of());
        var replicas = Stub.of(ReplicationQuotaManager.class, Map.of());
        return new QuotaManagers(clients, clients, requests, mutations, replicas, replicas, replicas, Optional.empty());
    }

    // Authorizer

    Iterable<AclBinding> acls(AclBindingFilter filter) {
        var request = new DescribeAclsRequest.Builder(filter).build().data();
        var response = (DescribeAclsResponseData) node.broker().ask(request);
        Errors.forCode(response.errorCode()).maybeThrow();
        return DescribeAclsResponse.aclBindings(response.resources());
    }

    List<CompletableFuture<AclCreateResult>> createAcls(AuthorizableRequestContext context, List<AclBinding> acls) {
        var request = new CreateAclsRequestData()
            .setCreations(acls.stream().map(CreateAclsRequest::aclCreation).toList());
        return ((CreateAclsResponseData) node.broker().ask(request)).results().stream().map(result -> {
            Errors.forCode(result.errorCode()).maybeThrow();
            return CompletableFuture.completedFuture(AclCreateResult.SUCCESS);
        }).toList();
    }

    List<CompletableFuture<AclDeleteResult>> deleteAcls(AuthorizableRequestContext context,
            List<AclBindingFilter> filters) {
        var request = new DeleteAclsRequestData()
            .setFilters(filters.stream().map(DeleteAclsRequest::deleteAclsFilter).toList());
        return ((DeleteAclsResponseData) node.broker().ask(request)).filterResults().stream().map(result -> {
            Errors.forCode(result.errorCode()).maybeThrow();
            return CompletableFuture.completedFuture(new AclDeleteResult(List.of()));
        }).toList();
    }

    // DelegationTokenCache

    List<TokenInformation> tokens() {
        var request = new DescribeDelegationTokenRequestData().setOwners(null);
        var response = (DescribeDelegationTokenResponseData) node.ask(request);
        return new DescribeDelegationTokenResponse(response).tokens().stream().map(DelegationToken::tokenInfo).toList();
    }

    // ControllerMutationQuotaManager

    Quota quota(String user, String clientId) {
        var component = new DescribeClientQuotasRequestData.ComponentData().setEntityType("user").setMatch(user);
        var request = new DescribeClientQuotasRequestData().setComponents(List.of(component)).setStrict(true);
        return Quota.upperBound(((DescribeClientQuotasResponseData) node.broker().ask(request)).entries().stream()
            .flatMap(entry -> entry.values().stream()).filter(quota -> quota.key().equals("controller_mutation_rate"))
            .mapToDouble(quota -> quota.value()).findAny().orElse(Long.MAX_VALUE));
    }
}
