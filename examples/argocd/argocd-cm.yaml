# Health checks of Argo CD for the kinds of Anabranch:
#
#   kubectl patch configmap argocd-cm --namespace argocd --type merge --patch-file examples/argocd/argocd-cm.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: argocd-cm
data:
  resource.customizations.health.anabranch.dev_DataStream: &by-conditions |
    local status = obj.status or {}
    local conditions = {}
    for _, condition in ipairs(status.conditions or {}) do
      conditions[condition.type] = condition
    end
    local ready, stalled = conditions.Ready, conditions.Stalled

    if stalled and stalled.observedGeneration == obj.metadata.generation then
      return {status = "Degraded", message = stalled.message}
    elseif status.observedGeneration ~= obj.metadata.generation or not ready then
      return {status = "Progressing", message = "waiting for the operator"}
    elseif conditions.Reconciling or ready.status ~= "True" then
      return {status = "Progressing", message = (conditions.Reconciling or ready).message}
    end
    return {status = "Healthy", message = ready.message}
  resource.customizations.health.anabranch.dev_ShardPool: *by-conditions
  resource.customizations.health.anabranch.dev_Queue: *by-conditions

  resource.customizations.health.anabranch.dev_Pipe: |
    local status = obj.status or {}
    local current = {}
    for _, condition in ipairs(status.conditions or {}) do
      if condition.observedGeneration == obj.metadata.generation then
        current[condition.type] = condition
      end
    end

    if current.Reconciled and current.Reconciled.status == "False" then
      return {status = "Degraded", message = current.Reconciled.message}
    elseif current.Progressing and current.Progressing.status == "True" then
      return {status = "Progressing", message = current.Progressing.message}
    elseif status.observedGeneration ~= obj.metadata.generation or not current.Ready then
      return {status = "Progressing", message = "waiting for a worker"}
    end
    local health = {True = "Healthy", False = "Degraded", Unknown = "Progressing"}
    return {status = health[current.Ready.status], message = current.Ready.message}

  resource.customizations.health.anabranch.dev_StreamConsumer: &by-phase |
    local status = obj.status or {}
    local is_under_way = {Creating = true, Resharding = true}
    for _, condition in ipairs(status.conditions or {}) do
      if condition.type == "Ready" and condition.status == "False" and not is_under_way[condition.reason] then
        return {status = "Degraded", message = condition.message}
      end
    end

    local health = {Active = "Healthy", Done = "Healthy", Open = "Healthy", Closed = "Healthy", Failed = "Degraded"}
    return {status = health[status.phase] or "Progressing", message = status.message or status.phase or "waiting for the operator"}
  resource.customizations.health.anabranch.dev_Reshard: *by-phase
  resource.customizations.health.anabranch.dev_Shard: *by-phase
